"""Bad selectors, addresses and frames get a clear error for little work."""

import socket

import pytest
import raw_amqp as amqp
from phalanx_harness import Cluster, cpu_seconds, wait_until
from proton import Message
from proton.reactor import Copy, Selector
from proton.utils import LinkDetached
from raw_amqp import ACCEPTED, RawClient, attach, data, described, frame, greeting, transfer
from with_proton import Topic, connect

#: Processor time of the node for one check. Unlike the time that passes, it hardly depends on other load.
CPU_S_MAX = 5
#: Each with a part of the reason for its refusal.
BAD_SELECTORS = [
    ("colour =", "column 9"),
    ("colour = 'red", "column 10"),
    ("colour = 'red' size = 1", "column 16"),
    ("size BETWEEN 1 OR 2", "expected AND"),
    ("colour IN ()", "column 12"),
    ("colour LIKE 'a' ESCAPE 'ab'", "one character"),
    ("colour > 'red'", "no order"),
    ("size = " + "9" * 5000, "digits"),
    ("(" * 5000 + "a = 1" + ")" * 5000, "nested at most"),
    ("NOT " * 4000 + "a", "nested at most"),
    ("a = '" + "x" * 50_000 + "'", "at most"),
]
BAD_VALUES = [
    (bytes(50_000), b"nested more than"),
    (bytes.fromhex("b0 ffffffff 00"), b"cut short"),
    (bytes.fromhex("f0 00000005 ffffffff 40"), b"elements"),
    (bytes.fromhex("a1 02 c328"), b"UTF-8"),
]


def refusal(create_link, address, **options):
    try:
        create_link(address, **options)
    except LinkDetached as error:
        return error.link.remote_condition
    raise AssertionError(f"{address[:80]} was attached with {options}")


def a_bad_selector_is_refused_with_its_reason(_, connection, queue):
    for number, (selector, reason) in enumerate(BAD_SELECTORS):
        for kind, options in {"queue": [], "browser": [Copy()], "topic": [Topic()]}.items():
            name = f"{kind}-{number}"
            options.append(Selector(selector))
            error = refusal(connection.create_receiver, queue, name=name, options=options)
            assert error.name == "amqp:invalid-field" and reason in error.description, (name, error)


def the_longest_selectors_work(_, connection, queue):
    sender = connection.create_sender(queue)
    sender.send(Message("other", properties={"text": "a" * 2000, "n": 0}))
    for selector in [f"text LIKE '{'%a' * 20}%b'", "n = 2 OR " * 1500 + "n = 1", "n + " * 4000 + "0 = 4000"]:
        sender.send(Message("wanted", properties={"text": "a" * 2000 + "b", "n": 1}))
        receiver = connection.create_receiver(queue, options=Selector(selector))
        assert receiver.receive().body == "wanted"
        receiver.accept()
        receiver.close()


def a_bad_address_is_refused(_, connection, queue):
    for address, options in [("q" * 5000, []), ("t/" * 5000, [Topic()]), ("/exchanges/none/key", [])]:
        for create_link in (connection.create_sender, connection.create_receiver):
            assert refusal(create_link, address, name=f"{queue}-{address[0]}", options=options).description


def frames_cut_at_every_byte_store_nothing(port, connection, queue):
    parts = [transfer(0, data(b"first"), ends=False), transfer(0, data(b"second"))]
    conversation = b"".join([greeting(), attach(0, queue), *parts])
    for cut in range(len(conversation)):
        with RawClient(port, conversation[:cut]) as client:
            client.socket.shutdown(socket.SHUT_WR)
            assert ACCEPTED not in client.input.read(), cut
    assert_serves(connection, queue)


def a_bad_frame_closes_its_connection(port, *_):
    for value, reason in BAD_VALUES:
        with RawClient(port, greeting(), frame(amqp.ATTACH, [value])) as client:
            client.expect(amqp.CLOSE, b"amqp:decode-error", reason)
    for header in ["ffffffff", "00000000", "00000008 ff000000"]:
        with RawClient(port, greeting(), bytes.fromhex(header)) as client:
            client.expect(amqp.CLOSE, b"amqp:connection:framing-error")


def a_bad_message_is_rejected_and_its_link_goes_on(port, _, queue):
    payloads = [(described(amqp.AMQP_VALUE, value), reason) for value, reason in BAD_VALUES]
    payloads.append((data(bytes(20 * 2**20)), b"amqp:link:message-size-exceeded"))
    with RawClient(port, greeting(), attach(0, queue)) as client:
        client.read(amqp.FLOW)
        for number, (payload, reason) in enumerate([*payloads, (data(b"good"), ACCEPTED)]):
            client.write(transfer(number, payload))
            client.expect(amqp.DISPOSITION, reason)


def assert_serves(connection, empty_queue):
    connection.create_sender(empty_queue).send(Message("good"))
    assert connection.create_receiver(empty_queue).receive().body == "good"


CHECKS = [
    a_bad_selector_is_refused_with_its_reason,
    the_longest_selectors_work,
    a_bad_address_is_refused,
    frames_cut_at_every_byte_store_nothing,
    a_bad_frame_closes_its_connection,
    a_bad_message_is_rejected_and_its_link_goes_on,
]


@pytest.fixture(scope="module")
def node(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="amqp10") as node:
        yield node


def run(node, check, queue):
    """After the check, the node must still serve, and the gateway must let go of everything."""
    with connect(node.gateway_addresses[1], "client") as connection:
        check(node.gateway_ports[1], connection, queue)
        assert_serves(connection, f"after-{queue}")
    gauges = [f"phalanx_amqp10_{name}" for name in ["connections", "links", "send_bytes", "delivery_bytes"]]
    wait_until("the gateway holds nothing", lambda: not any(map(node.metric_sum, gauges)))


@pytest.mark.parametrize("check", CHECKS)
def test_bad_input_does_no_harm(node, check):
    run(node, check, check.__name__)


@pytest.mark.release
@pytest.mark.parametrize("check", CHECKS)
def test_bad_input_takes_little_processor_time(node, check):
    before_s = cpu_seconds(node.pids())
    run(node, check, f"timed-{check.__name__}")
    used_s = cpu_seconds(node.pids()) - before_s
    print(f"{used_s:.2f} CPU s")
    assert used_s <= CPU_S_MAX
