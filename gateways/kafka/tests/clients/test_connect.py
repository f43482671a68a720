"""Kafka Connect copies a file through a topic while its worker and a node are killed.

The worker is a distributed one, and its source is exactly-once.
"""

import json
import urllib.request

import pytest
from brokers import Brokers
from phalanx_harness import TIMEOUT_S, Program, wait_until

#: Lines that are added to the file at a time.
LINES = 20
#: Time limit for a worker to start, seconds.
START_S_MAX = 300
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
WORKER = """
group.id=connect
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
exactly.once.source.support=enabled
plugin.discovery=service_load
scheduled.rebalance.max.delay.ms=0
offset.flush.interval.ms=500
consumer.session.timeout.ms=10000
"""
LOGGING = """
appender.errors.type=Console
appender.errors.name=errors
appender.errors.target=SYSTEM_ERR
rootLogger=error, errors
"""


@pytest.fixture
def nodes(phalanx):
    with Brokers(phalanx, shards=2) as cluster:
        yield cluster


def start_worker(nodes, jars, port):
    config = nodes.directory / "worker.properties"
    config.write_text(f"{WORKER}bootstrap.servers={nodes.servers}\nlisteners=http://127.0.0.1:{port}\n")
    logging = nodes.directory / "log4j2.properties"
    logging.write_text(LOGGING)
    command = [
        *JAVA,
        f"-Dlog4j2.configurationFile={logging}",
        "-cp",
        f"{jars}/*",
        "org.apache.kafka.connect.cli.ConnectDistributed",
        config,
    ]
    return Program("worker", command, nodes.directory)


def configure(worker, port, name, config):
    url, headers = f"http://127.0.0.1:{port}/connectors/{name}/config", {"content-type": "application/json"}
    request = urllib.request.Request(url, json.dumps(config).encode(), headers, method="PUT")

    def is_accepted():
        worker.wait_for("nothing", 0)  # Fails if it has ended.
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_S):
                return True
        except OSError:
            return False

    wait_until(f"the worker has accepted the {name}", is_accepted, START_S_MAX)


@pytest.mark.usefixtures("kcat")
def test_each_line_is_copied_once_though_worker_and_coordinator_are_killed(nodes, connect_jars):
    port, source, sink, lines = nodes.take_port(), nodes.directory / "source", nodes.directory / "sink", []

    def feed():
        added = [str(number) for number in range(len(lines), len(lines) + LINES)]
        with source.open("a") as file:
            file.write("\n".join(added) + "\n")
        lines.extend(added)

    def check():
        wait_until("the sink has all lines", lambda: set(sink.read_text().split()) >= set(lines), START_S_MAX)
        assert nodes.values("lines") == lines

    sink.touch()
    feed()
    with start_worker(nodes, connect_jars, port) as worker:
        # After a full batch, this source holds back the lines that it has read until the file grows.
        options = {"topic": "lines", "batch.size": "1000000", "exactly.once.support": "required"}
        configure(worker, port, "source", {"connector.class": "FileStreamSource", "file": str(source), **options})
        configure(worker, port, "sink", {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"})
        check()
        wait_until("the source is under way", lambda: feed() or str(LINES) in sink.read_text().split())
    nodes.kill(nodes.coordinator())
    feed()
    with start_worker(nodes, connect_jars, port):
        check()
