"""Bad input, slow clients and as many long polls as a node takes, while another client works.

Needs Linux, and 11,000 open files for each process.
"""

import collections
import contextlib
import json
import resource
import time

import pytest
from phalanx_harness import NODES, Cluster, peak_memory_mib, wait_until
from plain import PlainClient

MIB = 1024 * 1024
LONG_POLLS_MAX = 10_000
#: What a node may need in any of these cases.
MEMORY_MAX_MIB = 1536


pytestmark = pytest.mark.release


@pytest.fixture
def nodes(phalanx):
    """Each test has its own, because it judges their peak memory. They inherit the limit of open files."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    with Cluster(phalanx, gateway="sqs") as cluster:
        for queue in ["busy", "others"]:
            PlainClient(cluster.gateway_ports[1]).create_queue(QueueName=queue)
        yield cluster
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.fixture
def node(nodes):
    """A node that does not lead has more to do: it forwards each call."""
    return nodes.leader("busy") % len(NODES) + 1


def encoded(**parameters):
    return json.dumps(parameters).encode()


def check_others_served(nodes, node, during):
    sqs, times = PlainClient(nodes.gateway_ports[node]), []
    for _ in range(50):
        began = time.monotonic()
        sqs.send_message(QueueUrl="others", MessageBody="m")
        (message,) = sqs.receive_message(QueueUrl="others")["Messages"]
        sqs.delete_message(QueueUrl="others", ReceiptHandle=message["ReceiptHandle"])
        times.append(1000 * (time.monotonic() - began))
    peak_mib = peak_memory_mib(nodes.pid(node))
    print(
        f"{during}: at most {peak_mib} MiB; send, receive and delete {sorted(times)[25]:.0f} ms, worst {max(times):.0f}"
    )
    assert peak_mib < MEMORY_MAX_MIB


def test_bad_input_gets_a_short_error_and_harms_no_other_client(nodes, node):
    sqs = PlainClient(nodes.gateway_ports[node])
    names = ["", "..", "../x y", "a\0b", "a\r\nb: c", "~outbox.1", "*", "%2e", "\u202e", "x" * 81, "x" * MIB]
    requests = [("CreateQueue", encoded(QueueName=name)) for name in names]
    requests += [
        (action, encoded(QueueUrl=name, MessageBody="m")) for name in names for action in ["SendMessage", "DeleteQueue"]
    ]
    requests += [("DeleteMessage", encoded(QueueUrl="busy", ReceiptHandle=name)) for name in names]
    requests += [
        ("SendMessage", encoded(QueueUrl="busy", MessageBody=body)) for body in ["", "\0", "\ud800", "x" * (MIB + 1)]
    ]
    requests += [("SendMessage", body) for body in [b"[" * MIB, b"[" * 4000, b"\xff", b"[]", b'{"QueueUrl":1e999}']]
    for action, body in requests:
        status, answer = sqs.send(action, body).read()
        assert status == 400 and len(answer) < 4096, (action, body[:99], status, answer[:300])
    assert PlainClient(sqs.port).send("SendMessage", b"", length=2**40).read()[0] == 413
    for body in ["x" * MIB, "\n" * MIB, "\U0001f600" * (MIB // 4)]:
        sqs.send_message(QueueUrl="busy", MessageBody=body)
        assert sqs.receive_message(QueueUrl="busy")["Messages"][0]["Body"] == body
    check_others_served(nodes, node, f"{len(requests) + 1} bad requests")


def test_unfinished_requests_harm_no_other_client(nodes, node):
    port = nodes.gateway_ports[node]
    slow = [PlainClient(port).send("SendMessage", b"{", length=8 * MIB) for _ in range(2000)]
    PlainClient(port).send_message(QueueUrl="busy", MessageBody="x" * MIB)
    for client in slow[:300]:
        with contextlib.suppress(ConnectionError):
            client.socket.sendall(b" " * 7 * MIB)
    check_others_served(nodes, node, "2,000 unfinished requests of 8 MiB, 300 nearly complete")


def test_unread_responses_harm_no_other_client(nodes, node):
    sqs, slow = PlainClient(nodes.gateway_ports[node]), []
    for _ in range(4):
        sqs.send_message(QueueUrl="busy", MessageBody="\n" * MIB)
    receive = encoded(QueueUrl="busy", MaxNumberOfMessages=10, VisibilityTimeout=0, WaitTimeSeconds=20)
    for _ in range(300):
        slow.append(PlainClient(sqs.port).send("ReceiveMessage", receive))
        slow[-1].socket.recv(1)
    check_others_served(nodes, node, "300 clients that do not read answers of some MiB")


def test_the_most_long_polls_get_a_message_each_and_harm_no_other_client(nodes, node):
    """A leader serves waiting receives one after another, and a poll ends after 20 seconds.

    So some polls get nothing if a commit takes more than about 1.5 ms, as it does on a busy machine.
    """
    port, receive = nodes.gateway_ports[node], encoded(QueueUrl="busy", WaitTimeSeconds=20)
    polls = [PlainClient(port) for _ in range(LONG_POLLS_MAX)]
    for client in polls:
        client.send("Connect", b"").read()
    for client in polls:
        client.send("ReceiveMessage", receive)
    wait_until("all receives wait", lambda: nodes.metric(node, "phalanx_sqs_long_polls") >= LONG_POLLS_MAX, 15)
    sqs = PlainClient(port)
    assert b"RequestThrottled" in sqs.send("ReceiveMessage", receive).read()[1]
    check_others_served(nodes, node, f"{LONG_POLLS_MAX:,} long polls")
    for first in range(0, LONG_POLLS_MAX, 10):
        entries = [{"Id": str(number), "MessageBody": str(number)} for number in range(first, first + 10)]
        sqs.send_message_batch(QueueUrl="busy", Entries=entries)
    answers = [json.loads(client.read()[1]) for client in polls]
    bodies = collections.Counter(
        answer["Messages"][0]["Body"] if "Messages" in answer else str(answer) for answer in answers
    )
    assert len(bodies) == LONG_POLLS_MAX, bodies.most_common(3)
