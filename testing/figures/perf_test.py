"""Phalanx beside RabbitMQ's quorum queues, by RabbitMQ's own PerfTest."""

import contextlib
import os
import re
import secrets
import socket
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import programs
from kafka_nodes import SHARDS
from phalanx_harness import NODES, Cluster, cpu_seconds, free_ports, install, wait_until
from phalanx_harness.rabbitmq import SCRIPTS, rabbitmq_node
from programs import Setup, started
from samples import Sample
from workloads import SYSTEMS

WARM_UP_S = 15
LOAD_S = 20
#: Unconfirmed messages of all producers together, and the prefetch of all consumers.
WINDOW = 1024
BODY_BYTES = 256
#: As in W2 and W3: the title, the queues, and the producers, which are as many as the consumers.
LOADS = [("1 queue", 1, 4), ("16 queues", 16, 16)]
JAVA = ["java", "-XX:+UseParallelGC", "-Duser.language=en", "-Duser.country=US"]
#: PerfTest's line about one second. The last number is the p99 of confirmations, in microseconds.
REPORT = re.compile(r"time:? ([\d.]+) ?s.*confirmed: (\S+) .*received: (\S+) .*confirm latency: (?:\d+/){4}(\d+)")


def measure(system: str, setup: Setup) -> Iterator[Sample]:
    jars = f"{install.maven(programs.PERF_TEST)}/*"
    for title, queues, clients in LOADS:
        # New nodes, so that no load inherits a backlog.
        with contextlib.ExitStack() as stack:
            ports, pids = _rabbitmq(stack) if system == "rabbitmq" else _phalanx(setup, stack)
            options = {
                "uris": ",".join(f"amqp://127.0.0.1:{port}" for port in ports),
                "queue-pattern": "load-%d",
                "queue-pattern-from": 1,
                "queue-pattern-to": queues,
                "producers": clients,
                "consumers": clients,
                "confirm": WINDOW // clients,
                "qos": WINDOW // clients,
                "size": BODY_BYTES,
            }
            flags = [f"--{name}={value}" for name, value in options.items()]
            command = [*JAVA, "-cp", jars, "com.rabbitmq.perf.PerfTest", "--quorum-queue", *flags]
            client = stack.enter_context(started(*command, stdout=subprocess.PIPE, errors="replace"))
            stack.callback(client.kill)
            for column, value in _count(setup, client, pids).items():
                yield Sample(f"PerfTest, {title}", SYSTEMS[system], column, value)


def _count(setup: Setup, client: subprocess.Popen[str], pids: list[int]) -> dict[str, float]:
    """Adds up the reports after the warm-up. PerfTest's own summary would include it."""
    reports = _reports(client)
    began_s = next(time_s for time_s, *_ in reports if time_s >= setup.scaled(WARM_UP_S))
    cpu_s = cpu_seconds(pids)
    client_s = cpu_seconds([client.pid])
    last_s = began_s
    confirmed = 0.0
    received = 0.0
    p99s_ms = []
    while last_s - began_s < setup.scaled(LOAD_S) or not confirmed:
        time_s, confirmed_per_second, received_per_second, p99_us = next(reports)
        confirmed += confirmed_per_second * (time_s - last_s)
        received += received_per_second * (time_s - last_s)
        p99s_ms.append(p99_us / 1000)
        last_s = time_s
    return {
        "Sent/s": confirmed / (last_s - began_s),
        "Consumed/s": received / (last_s - began_s),
        "Confirmed, p99 ms of the median second": statistics.median(p99s_ms),
        "CPU s per million": 1e6 * (cpu_seconds(pids) - cpu_s) / confirmed,
        "Client's CPU s per million": 1e6 * (cpu_seconds([client.pid]) - client_s) / confirmed,
    }


def _reports(client: subprocess.Popen[str]) -> Iterator[list[float]]:
    assert client.stdout
    line = ""
    for line in client.stdout:
        if "confirmed:" in line:
            report = REPORT.search(line)
            assert report, line
            yield list(map(float, report.groups()))
    raise AssertionError(f"PerfTest has ended: {line}")


def _phalanx(setup: Setup, stack: contextlib.ExitStack) -> tuple[list[int], list[int]]:
    """The ports and the process ids of three nodes."""
    nodes = stack.enter_context(Cluster(setup.phalanx, shards=SHARDS, wal="", gateway="amqp"))
    nodes.wait_preallocated()
    return list(nodes.gateway_ports.values()), nodes.pids()


def _rabbitmq(stack: contextlib.ExitStack) -> tuple[list[int], list[int]]:
    """The ports and the process ids of three nodes."""
    mapper_port, *ports = free_ports(1 + 2 * len(NODES))
    client_ports = ports[: len(NODES)]
    settings = ["cluster_formation.peer_discovery_backend = classic_config"]
    settings += [f"cluster_formation.classic_config.nodes.{node} = node{node}@localhost" for node in NODES]
    cookie = secrets.token_hex()
    servers: list[subprocess.Popen[bytes]] = []
    for node, client_port, peer_port in zip(NODES, client_ports, ports[len(NODES) :]):
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (home / ".erlang.cookie").touch(0o600)
        (home / ".erlang.cookie").write_text(cookie)
        processes = rabbitmq_node(
            programs.rabbitmq_prefix(),
            home,
            [client_port, peer_port, mapper_port],
            settings=settings,
            name=f"node{node}",
            starts_mapper=not servers,
        )
        servers.append(stack.enter_context(processes)[-1])
    for server, port in zip(servers, client_ports):
        wait_until("RabbitMQ listens", partial(_is_listening, server, port))
    # A node that finds no peer starts alone, and its queues would then have one replica.
    prefix = programs.rabbitmq_prefix()
    variables = {"PATH": f"{prefix}/bin:{os.environ['PATH']}", "HOME": home, "ERL_EPMD_PORT": str(mapper_port)}
    control = [prefix / SCRIPTS / "rabbitmqctl", "--node=node1@localhost"]
    programs.output(*control, "await_online_nodes", len(NODES), env=variables | {"LANG": "C.UTF-8"})
    return client_ports, [server.pid for server in servers]


def _is_listening(server: subprocess.Popen[bytes], port: int) -> bool:
    assert server.poll() is None, "RabbitMQ has ended"
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
