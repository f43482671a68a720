"""Streams beside RabbitMQ's, by RabbitMQ's own PerfTest over AMQP 0-9-1."""

from collections.abc import Iterator

import perf_test
from perf_test import WINDOW, Servers
from programs import Setup
from samples import Sample
from workloads import SYSTEMS

WARM_UP_S = 8
LOAD_S = 8
#: It is not scaled, because a reader must need several seconds for the backlog.
WRITING_S = 16
WRITERS = 4
READERS = [1, 10, 100]
#: The prefetch count of each reader. It acknowledges a quarter of that at a time.
PREFETCH = 1024
#: What the one writer sends while readers follow it, messages a second.
FOLLOWED_RATE = 200
#: Readers stop at this share of the stream, so that no second counts in which they have reached its end.
READ_SHARE_MAX = 0.7
READING = [f"--qos={PREFETCH}", f"--multi-ack-every={PREFETCH // 4}"]


def measure(system: str, setup: Setup) -> Iterator[Sample]:
    with perf_test.running_servers(system, setup) as servers:
        for title, columns in _loads(servers, setup.scaled(WARM_UP_S), setup.scaled(LOAD_S)):
            for column, value in columns.items():
                yield Sample(f"Streams, {title}", SYSTEMS[system], column, value)


def _loads(servers: Servers, warm_up_s: int, load_s: int) -> Iterator[tuple[str, dict[str, float]]]:
    """The title and the figures of each load. The readers of a backlog get what the first load wrote."""
    backlog = ["--stream-queue", "--queue=backlog"]
    writing = [f"--producers={WRITERS}", "--consumers=0", f"--confirm={WINDOW // WRITERS}"]
    written = perf_test.run(servers, [*backlog, *writing], warm_up_s, WRITING_S)
    columns = {
        "Sent/s": written.confirmed / written.seconds,
        "Confirmed, p99 ms of the median second": written.median_ms(lambda one: one.confirm_p99_us),
    }
    yield "writing", columns | written.cpu_columns(written.confirmed)

    for readers in READERS:
        flags = [*backlog, *READING, "--producers=0", f"--consumers={readers}", "--stream-consumer-offset=first"]
        read = perf_test.run(servers, flags, warm_up_s, load_s, READ_SHARE_MAX * readers * written.confirmed)
        columns = {"Consumed/s": read.received / read.seconds}
        yield f"{readers} reading a backlog", columns | read.cpu_columns(read.received)

    for readers in READERS:
        writing = ["--producers=1", f"--confirm={WINDOW}", f"--rate={FOLLOWED_RATE}"]
        flags = ["--stream-queue", f"--queue=followed-{readers}", *writing, *READING, f"--consumers={readers}"]
        read = perf_test.run(servers, [*flags, "--stream-consumer-offset=next"], warm_up_s, load_s)
        columns = {
            "Consumed/s": read.received / read.seconds,
            "Delivered, p99 ms of the median second": read.median_ms(lambda one: one.delivery_p99_us),
        }
        yield f"{readers} following", columns | read.cpu_columns(read.received)
