"""Runs one load of Kafka's tools on three new nodes of Phalanx, after a short warm-up, and prints its figures."""

import argparse
import contextlib
import shlex
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

from beside_kafka import WARM_UP_SHARE, producing_table, read, reading_table, row, write
from kafka_nodes import System, phalanx
from kafka_tools import LOADS, PACED, Tools
from phalanx_harness import TIMEOUT_S
from programs import started
from samples import tables

CHOICES = LOADS | {"paced": PACED}
SECONDS = 10
#: The last run of the warm-up tells how many records fill the time.
WARM_UP_RUNS = 3
#: A load ends early once its records have so many bytes, which each node stores.
LOAD_BYTES_MAX = 2 * 10**9


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("testing/figures/kafka-load", description=__doc__)
    parser.add_argument("phalanx", type=Path, help="the binary")
    parser.add_argument("load", choices=CHOICES)
    parser.add_argument("--read", action="store_true", help="measure reading the records back")
    parser.add_argument("--seconds", type=float, default=SECONDS, help=f"roughly; default: {SECONDS}")
    parser.add_argument("--during", metavar="COMMAND", help="runs during the load, such as 'perf record -p {pids}'")
    options = parser.parse_args()
    if options.seconds <= 0:
        parser.error("--seconds must be above 0")
    return options


@contextlib.contextmanager
def profiled(system: System, command: str | None) -> Iterator[None]:
    pids = ",".join(map(str, system.nodes.pids()))
    print(f"the load begins on the processes {pids}", file=sys.stderr)
    if not command:
        yield
        return
    with started(*shlex.split(command.replace("{pids}", pids))) as profiler:
        yield
        assert not profiler.poll(), f"{command} has ended with status {profiler.returncode}"
        profiler.send_signal(signal.SIGINT)
        profiler.wait(TIMEOUT_S)


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    load = CHOICES[options.load]
    share = WARM_UP_SHARE * min(1, options.seconds / SECONDS)
    warm_up = load._replace(records=max(1, round(load.records * share)))
    with contextlib.ExitStack() as stack:
        system = phalanx("Phalanx", options.phalanx, stack)
        tools = Tools(stack)
        (topic,) = stack.enter_context(tools.topics(system, load.partitions))
        rates = [tools.produce(system, topic, warm_up).per_second for _ in range(WARM_UP_RUNS)]
        system.wait_quiet()
        if options.read:
            records = WARM_UP_RUNS * warm_up.records
            for _ in range(WARM_UP_RUNS):
                tools.consume(system, [topic], records)
            with profiled(system, options.during):
                cells = read(tools, system, [topic], records, options.seconds)
        else:
            records = min(1 + round(rates[-1] * options.seconds), LOAD_BYTES_MAX // load.record_bytes)
            with profiled(system, options.during):
                cells = write(tools, system, topic, load._replace(records=records))
        print(tables(row(reading_table(load) if options.read else producing_table(load), system.name, cells)))


if __name__ == "__main__":
    main()
