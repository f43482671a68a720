"""What a single send through SQS costs the nodes, from many connections to a node that does not lead the queue.

The client writes one prepared request again and again from a single thread, so that the nodes get the machine. With a
baseline, both clusters are up and take short turns.
"""

import contextlib
import json
import re
import select
import socket
import time
from collections.abc import Iterator
from pathlib import Path

from phalanx_harness import Cluster, cpu_seconds
from phalanx_harness.waiting import TIMEOUT_S
from programs import Setup
from samples import BASELINE, Sample

TABLE = "SQS single sends, forwarded"
QUEUE = "bench"
CONNECTIONS = 256
BODY_BYTES = 256
READ_BYTES = 4096
#: The counted turns of each cluster. One more comes first, as a warm-up.
TURNS = 3
TURN_S = 1
HEAD = re.compile(rb"HTTP/1.1 (\d+) .*?content-length: (\d+).*?\r\n\r\n", re.DOTALL)


class Load:
    """A cluster and the connections to it, which all end with `stack`."""

    def __init__(self, binary: Path, stack: contextlib.ExitStack) -> None:
        self.nodes = stack.enter_context(Cluster(binary, gateway="sqs", wal=""))
        self.nodes.wait_preallocated()
        self.stack = stack
        admin = self.connect(self.nodes.nodes[0])
        admin.sendall(_request("CreateQueue", QueueName=QUEUE))
        url = json.loads(_read_response(admin))["QueueUrl"]
        self.request = _request("SendMessage", QueueUrl=url, MessageBody="x" * BODY_BYTES)
        self.leader = self.nodes.leader(QUEUE)
        self.sockets: dict[int, socket.socket] = {}
        self.readable = stack.enter_context(select.epoll())
        self.confirmed = 0

    def connect(self, node: int) -> socket.socket:
        return self.stack.enter_context(socket.create_connection(("127.0.0.1", self.nodes.gateway_ports[node])))

    def warm_up(self) -> None:
        follower = next(node for node in self.nodes.nodes if node != self.leader)
        for _ in range(CONNECTIONS):
            connection = self.connect(follower)
            self.sockets[connection.fileno()] = connection
            self.readable.register(connection, select.EPOLLIN)
        self.send_for_a_turn()

    def send_for_a_turn(self) -> int:
        """Keeps one send in flight on each connection, and returns how many were confirmed."""
        end = time.monotonic() + TURN_S
        for connection in self.sockets.values():
            connection.sendall(self.request)
        sent = len(self.sockets)
        confirmed = 0
        while confirmed < sent:
            events = self.readable.poll(TIMEOUT_S)
            assert events, f"{sent - confirmed} sends have no response"
            is_over = time.monotonic() >= end
            for descriptor, _ in events:
                _read_response(self.sockets[descriptor])
                confirmed += 1
                if not is_over:
                    self.sockets[descriptor].sendall(self.request)
                    sent += 1
        self.confirmed += confirmed
        return confirmed

    def check(self) -> None:
        info = self.nodes.ask("queue", "info", QUEUE)
        assert info["leader_node"] == self.leader, "the leader has changed, so the sends may not have been forwarded"
        assert info["sent_total"] == self.confirmed, f"{self.confirmed} confirmed, {info['sent_total']} stored"


def measure(setup: Setup) -> Iterator[Sample]:
    binaries = {"Phalanx": setup.phalanx, f"Phalanx{BASELINE}": setup.baseline}
    with contextlib.ExitStack() as stack:
        loads = {row: Load(binary, stack) for row, binary in binaries.items() if binary}
        for load in loads.values():
            load.warm_up()
        turns = [{row: _timed_turn(load) for row, load in loads.items()} for _ in range(setup.scaled(TURNS))]
        for row, load in loads.items():
            load.check()
            sends, wall_s, nodes_s, client_s = map(sum, zip(*(turn[row] for turn in turns)))
            yield Sample(TABLE, row, "Sent/s", sends / wall_s)
            yield Sample(TABLE, row, "CPU s per million", 1e6 * nodes_s / sends)
            yield Sample(TABLE, row, "Client's CPU s per million", 1e6 * client_s / sends)


def _timed_turn(load: Load) -> tuple[float, ...]:
    """The sends of a turn, its duration, and the processor time of the nodes and of the client."""

    def clocks() -> list[float]:
        return [time.monotonic(), cpu_seconds(load.nodes.pids()), time.process_time()]

    before = clocks()
    sends = load.send_for_a_turn()
    return sends, *(now - earlier for now, earlier in zip(clocks(), before))


def _request(action: str, **parameters: str) -> bytes:
    body = json.dumps(parameters)
    return (
        f"POST / HTTP/1.1\r\nhost: 127.0.0.1\r\nx-amz-target: AmazonSQS.{action}\r\n"
        f"content-type: application/x-amz-json-1.0\r\ncontent-length: {len(body)}\r\n\r\n{body}"
    ).encode()


def _read_response(connection: socket.socket) -> bytes:
    """The body of a response, which must be a success."""
    response = b""
    while received := connection.recv(READ_BYTES):
        response += received
        head = HEAD.match(response)
        if head and len(response) >= head.end() + int(head[2]):
            assert head[1] == b"200", response
            return response[head.end() :]
    raise AssertionError(f"the node has closed a connection after {response!r}")
