"""The figures that `phalanx-bench`, `jepsen` and the gateways' `speed.py` measure."""

import json
import re
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import footprint
import programs
from phalanx_harness import ROOT, rabbitmq
from phalanx_harness.cluster import clean_environment
from programs import Setup, output
from samples import BASELINE, Sample

SYSTEMS = {
    "phalanx": "Phalanx",
    "phalanx-amqp": "Phalanx through AMQP",
    "phalanx-pubsub": "Phalanx through Pub/Sub",
    "phalanx-servicebus": "Phalanx through Service Bus",
    "rabbitmq": "RabbitMQ",
    "rabbitmq-amqp10": "RabbitMQ through AMQP 1.0",
    "nats": "NATS",
    "nats-fsync": "NATS with fsync",
    "nats-batch": "NATS in batches",
    "nats-batch-fsync": "NATS in batches with fsync",
    "redis": "Redis",
}
#: Counted time of a load, seconds.
LOAD_S = 3
#: Time of W2 on new servers before W1, W2 or W3, seconds.
WARM_UP_S = 10
OVERLOAD_S = 5
SQS_S = 2
FILL_MESSAGES = 500_000
IDLE_CONNECTIONS = 5_000
KAFKA_RECORDS = 1_000_000
PUBSUB_MESSAGES = 20_000
PARTITION_TRIALS = 5
KAFKA_TOPICS = {
    "whole": "whole batches",
    "lz4": "whole batches, LZ4",
    "ready": "whole batches, ready-made",
    "messages": "each record as a message",
}
BUSY_QUEUES = [16, 1_000]
BUSY_QUEUES_S = 8
BASELINE_FOLDER = "baseline"
CHECKS_TABLE = "All workloads"

#: The columns of each workload: the field of `phalanx-bench`'s record, and its title.
RATES = {"sent_per_second": "Sent/s", "consumed_per_second": "Consumed/s"}
SEND_P99 = {"send_ms.p99": "Confirmed, p99 ms"}
CPU = {"cpu_seconds_per_million": "CPU s per million", "client_cpu": "Client's CPU s per million"}
MEMORY = {"peak_mb": "Peak MiB"}
COLUMNS = {
    "w1": {"send_ms.p50": "Confirmed, p50 ms"} | SEND_P99 | {"end_to_end_ms.p50": "Delivered, p50 ms"},
    "w2": RATES | SEND_P99 | CPU | MEMORY,
    "w3": RATES | SEND_P99 | CPU | MEMORY,
    "w2-headers": RATES | SEND_P99 | CPU | MEMORY,
    "w3-headers": RATES | SEND_P99 | CPU | MEMORY,
    "w4": RATES | CPU | MEMORY,
    "w5": {"gap_seconds": "Longest pause, s", "lost": "Not delivered", "duplicated": "Delivered twice"},
    "w6": {"offered_per_second": "Offered/s"} | RATES | SEND_P99 | MEMORY,
    "w7": RATES | SEND_P99 | {"kib_per_connection": "KiB per connection"},
}
#: What shows whether a run can be trusted.
CHECKS = {
    "probe.p50_ms": "4 KiB sync, ms",
    "other_percent": "Other processes, % of the machine",
    "lost": "Not delivered",
    "duplicated": "Delivered twice",
    "out_of_order": "Out of order",
}


def bench(workload: str, system: str, setup: Setup) -> Iterator[Sample]:
    """One run on new servers. Its whole record stays in `runs.jsonl`, for `phalanx-bench report`."""
    environment = clean_environment()
    options: dict[str, object] = {
        "systems": system,
        "workloads": workload,
        "phalanx": setup.phalanx,
        "seconds": setup.scaled(OVERLOAD_S if workload == "w6" else LOAD_S),
        "messages": setup.scaled(FILL_MESSAGES),
        "connections": setup.scaled(IDLE_CONNECTIONS),
    }
    if workload.startswith(("w1", "w2", "w3")):
        options["warm-up"] = setup.scaled(WARM_UP_S)
    if system.startswith("rabbitmq"):
        options["rabbitmq-scripts"] = programs.rabbitmq_prefix() / rabbitmq.SCRIPTS
        environment["PATH"] = f"{programs.rabbitmq_prefix()}/bin:{environment['PATH']}"
    elif system == "redis":
        environment["PATH"] = f"{programs.redis_prefix()}/bin:{environment['PATH']}"
    elif system.startswith("nats"):
        options["nats-server"] = programs.nats_server()
    with tempfile.TemporaryDirectory() as out:
        flags = [f"--{name}={value}" for name, value in options.items()]
        output(setup.bench, "run", "--quick", "--other-max=100", "--out", out, *flags, env=environment)
        line = Path(out, "runs.jsonl").read_text()
    with open(setup.out / "runs.jsonl", "a") as runs:
        runs.write(line)
    record = json.loads(line)
    record["client_cpu"] = 1e6 * record["generator_cpu_seconds"] / record["confirmed"]
    for table, columns in [(workload.capitalize().replace("-", " with "), COLUMNS[workload]), (CHECKS_TABLE, CHECKS)]:
        for path, title in columns.items():
            # A system that delivers nothing while it is measured has no latency of deliveries.
            if not path.startswith("end_to_end_ms") or record["end_to_end_ms"]:
                yield Sample(table, SYSTEMS[system], title, _field(record, path))


def on_baseline(measure: Callable[[Setup], Iterator[Sample]], setup: Setup) -> Iterator[Sample]:
    """The same part for the binary of `--baseline`. Its records have a folder of their own."""
    assert setup.baseline
    out = setup.out / BASELINE_FOLDER
    out.mkdir(exist_ok=True)
    for sample in measure(replace(setup, phalanx=setup.baseline, out=out)):
        yield sample._replace(row=sample.row + BASELINE)


def busy_queues(setup: Setup) -> Iterator[Sample]:
    columns = RATES | {"node_cpu_seconds_per_million": "CPU s per million", "node_peak_mb": "Peak MiB"}
    for count in BUSY_QUEUES:
        options = [f"--queues={count}", f"--seconds={setup.scaled(BUSY_QUEUES_S)}", "--output=json"]
        (record,) = json.loads(output(setup.phalanx, "bench", "w3", "--spawn", *options))
        for path, title in columns.items():
            yield Sample("Busy queues", f"{count:,}", title, _field(record, path))


def partition(setup: Setup) -> Iterator[Sample]:
    with tempfile.TemporaryDirectory() as out:
        trials = ["failover", "--fault=isolate", f"--trials={setup.scaled(PARTITION_TRIALS)}"]
        text = output(setup.jepsen, *trials, "--binary", setup.phalanx, "--out", out, "--output=json")
    for trial in json.loads(text)["each"]:
        yield Sample("The leader is cut off", "Phalanx", "Pause, s", trial["took-ms"] / 1000)


def kafka(setup: Setup) -> Iterator[Sample]:
    text = _speed("kafka", setup.phalanx, setup.scaled(KAFKA_RECORDS), setup.scaled(LOAD_S))
    for topic, step, rate in _matches(r"(\w+), (produce|fetch): (\S+) records/s", text):
        column = f"{step.title()}, records/s"
        yield Sample("The partition stores", KAFKA_TOPICS[topic], column, float(rate.replace(",", "")))
    for topic, seconds in _matches(r"(\w+), nodes: (\S+)", text):
        yield Sample("The partition stores", KAFKA_TOPICS[topic], "CPU s per million", float(seconds))
    for quantile, ms in _matches(r"(p\d+) (\S+) ms", text):
        yield Sample("Steady load", "confluent-kafka", f"Confirmed, {quantile} ms", float(ms))


def moto(setup: Setup) -> Iterator[Sample]:
    with footprint.running("moto", setup) as (server, _):
        yield from sqs(setup, f"moto={server.port}", "--only-others")


def sqs(setup: Setup, *options: str) -> Iterator[Sample]:
    text = _speed("sqs", setup.phalanx, *options, "--client=plain", f"--seconds={setup.scaled(SQS_S)}")
    for name, batch, step, rate, p99 in _matches(r"(\w+) +plain x(\d+) +(\w+) +(\S+) .*p99 +(\S+)", text):
        system = SYSTEMS.get(name, name)
        yield Sample("SQS call", f"{step} {batch}", f"{system}, messages/s", float(rate.replace(",", "")))
        yield Sample("SQS call", f"{step} {batch}", f"{system}, p99 ms", float(p99))


def pubsub(setup: Setup) -> Iterator[Sample]:
    text = _speed("pubsub", setup.phalanx, f"--messages={setup.scaled(PUBSUB_MESSAGES)}")
    table = "Pub/Sub with the Python client"
    for step, rate, client, nodes in _matches(r"(\w+) +(\S+) messages/s.*client (\S+), nodes (\S+)", text):
        yield Sample(table, step, "Messages/s", float(rate.replace(",", "")))
        yield Sample(table, step, "Cores of the client", float(client))
        yield Sample(table, step, "Cores of the nodes", float(nodes))


def _speed(gateway: str, *arguments: object) -> str:
    script = ROOT / f"gateways/{gateway}/tests/clients/speed.py"
    return output(ROOT / "testing/harness/run", script, *arguments)


def _matches(pattern: str, text: str) -> list[tuple[str, ...]]:
    matches = re.findall(pattern, text)
    assert matches, f"no {pattern} in {text}"
    return matches


def _field(record: Any, path: str) -> float:
    for name in path.split("."):
        record = record[name]
    return float(record)
