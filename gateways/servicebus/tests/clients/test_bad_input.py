"""Bad input gets a clear error, takes bounded memory, and leaves others served."""

import http.client
import socket
import time
from contextlib import closing

import pytest
import raw_amqp as amqp
from phalanx_harness import TIMEOUT_S, Cluster, peak_memory_mib, wait_until
from raw_amqp import ACCEPTED, RawClient, attach, data, described, flow, frame, greeting, transfer

LINK_COUNT_MAX = 1024
#: For the whole node, with the messages that it stores.
GROWTH_MIB_MAX = 256
#: Far more than the buffers of a socket hold.
FLOOD_BYTES_MAX = 128 * 2**20
BACKLOG_COUNT = 200
BACKLOG_BODY_BYTES = 200_000


def nested_lists(depth):
    value = None
    for _ in range(depth):
        value = amqp.encode([value])
    return value


#: Each with a part of the reason for its refusal.
BAD_VALUES = [
    (nested_lists(5000), b"nested more than"),
    (bytes(50_000), b"nested more than"),
    (bytes.fromhex("b0 ffffffff 00"), b"cut short"),
    (bytes.fromhex("d1 7fffffff 00000002 4040"), b"cut short"),
    (bytes.fromhex("d0 00000005 ffffffff 40"), b"elements"),
    (bytes.fromhex("f0 00000005 ffffffff 40"), b"elements"),
    (bytes.fromhex("a1 02 c328"), b"UTF-8"),
]


class Gateway(Cluster):
    def __init__(self, binary):
        super().__init__(binary, nodes=(1,), shards=1, gateway="servicebus")

    def raw(self, *first_bytes):
        return RawClient(self.gateway_ports[1], *first_bytes)

    def request(self, method, name, body=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.gateway_ports[1], TIMEOUT_S)) as connection:
            headers = {"Content-Type": "application/atom+xml", "Authorization": "any"}
            connection.request(method, f"/{name}?api-version=2021-05", body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def gauge(self, name):
        return self.metric(1, f"phalanx_servicebus_{name}")

    def assert_serves_others(self):
        body = b"%d" % time.monotonic_ns()
        with self.raw(greeting(), attach(0, "others"), transfer(0, data(body))) as client:
            client.expect(amqp.DISPOSITION, ACCEPTED)
            client.write(attach(1, "others", receives=True), flow(1, 1))
            client.expect(amqp.TRANSFER, body)
            client.write(frame(amqp.DISPOSITION, [True, 0, 0, False, ACCEPTED + amqp.encode([])]))
            client.expect(amqp.DISPOSITION, ACCEPTED)


def queue_entry(metadata=""):
    return (
        '<entry xmlns="http://www.w3.org/2005/Atom"><content type="application/xml">'
        '<QueueDescription xmlns="http://schemas.microsoft.com/netservices/2010/10/servicebus/connect">'
        f"<UserMetadata>{metadata}</UserMetadata></QueueDescription></content></entry>"
    )


def frames_cut_at_every_byte_store_nothing(gateway, queue):
    parts = [transfer(0, data(b"first"), ends=False), transfer(0, data(b"second"))]
    conversation = b"".join([greeting(), attach(0, queue), *parts])
    for cut in range(len(conversation)):
        with gateway.raw(conversation[:cut]) as client:
            client.socket.shutdown(socket.SHUT_WR)
            assert ACCEPTED not in client.input.read(), cut
    with gateway.raw() as client:
        for byte in conversation:
            client.write(bytes([byte]))
        client.expect(amqp.DISPOSITION, ACCEPTED)
    assert "<MessageCount>1<" in gateway.request("GET", queue)[1]


def a_bad_frame_closes_its_connection(gateway, _):
    for value, reason in BAD_VALUES:
        with gateway.raw(greeting(), frame(amqp.ATTACH, [value])) as client:
            client.expect(amqp.CLOSE, b"amqp:decode-error", reason)
    for header in ["ffffffff", "00000000", "00000008 ff000000"]:
        with gateway.raw(greeting(), bytes.fromhex(header)) as client:
            client.expect(amqp.CLOSE, b"amqp:connection:framing-error")


def a_bad_message_is_rejected_and_its_link_goes_on(gateway, queue):
    payloads = [(described(amqp.AMQP_VALUE, value), reason) for value, reason in BAD_VALUES]
    payloads.append((data(bytes(20 * 2**20)), b"amqp:link:message-size-exceeded"))
    for address in [queue, f"{queue}/$management"]:
        with gateway.raw(greeting(), attach(0, address), attach(1, address, receives=True)) as client:
            for number, (payload, reason) in enumerate([*payloads, (data(b"good"), ACCEPTED)]):
                client.write(transfer(number, payload))
                client.expect(amqp.DISPOSITION, reason)


def xml_with_entities_or_deep_nesting_is_refused(gateway, _):
    file = gateway.home(1) / "entity.txt"
    file.write_text("the content of a file")
    tenfold = "".join(f'<!ENTITY e{level + 1} "{f"&e{level};" * 10}">' for level in range(9))
    for body, reason in [
        (f'<!DOCTYPE entry [<!ENTITY e0 "x">{tenfold}]>{queue_entry("&e9;")}', "DTD"),
        (f'<!DOCTYPE entry [<!ENTITY e SYSTEM "{file.as_uri()}">]>{queue_entry("&e;")}', "DTD"),
        (queue_entry("&undeclared;"), "only the five entities"),
        (queue_entry("<a>" * 30_000 + "</a>" * 30_000), "nested more than"),
        (queue_entry("<a/>" * 50_000), "more than"),
    ]:
        status, text = gateway.request("PUT", "refused", body)
        assert status == 400 and reason in text and file.read_text() not in text, (status, text)
    assert "QueueDescription" not in gateway.request("GET", "refused")[1]


def a_thousand_links_work_and_one_too_many_is_refused(gateway, queue):
    pairs = range(0, LINK_COUNT_MAX, 2)
    with gateway.raw(greeting()) as client:
        for handle in pairs:
            client.write(attach(handle, queue), attach(handle + 1, queue, receives=True), flow(handle + 1, 1))
        client.write(attach(LINK_COUNT_MAX, queue))
        client.expect(amqp.DETACH, b"amqp:resource-limit-exceeded", b"%d links" % LINK_COUNT_MAX)
        client.write(*(transfer(handle // 2, data(b"%04d" % handle), handle) for handle in pairs))
        assert sorted(int(client.read(amqp.TRANSFER)[-4:]) for _ in pairs) == list(pairs)
        gateway.assert_serves_others()


def a_receiver_that_never_reads_leaves_messages_to_others(gateway, queue):
    with gateway.raw(greeting(), attach(0, queue)) as sender:
        for number in range(BACKLOG_COUNT):
            sender.write(transfer(number, data(bytes(BACKLOG_BODY_BYTES))))
            sender.expect(amqp.DISPOSITION, ACCEPTED)
    receiver = attach(0, queue, receives=True)
    # The first stops at its socket, the second at its session's window.
    with (
        gateway.raw(greeting(), receiver, flow(0, 2**31)) as first,
        gateway.raw(greeting(window=1), receiver, flow(0, 2**31, window=1)) as second,
    ):
        first.read(amqp.TRANSFER)
        second.read(amqp.TRANSFER)
        gateway.assert_serves_others()
        with gateway.raw(greeting(), receiver, flow(0, BACKLOG_COUNT // 2)) as reader:
            for _ in range(BACKLOG_COUNT // 2):
                reader.read(amqp.TRANSFER)


def a_client_that_asks_and_never_reads_is_not_read_either(gateway, _):
    requests = flow(echo=True) * 1000
    with gateway.raw(greeting()) as client:
        client.socket.settimeout(1)
        try:
            for _ in range(FLOOD_BYTES_MAX // len(requests)):
                client.write(requests)
        except TimeoutError:
            gateway.assert_serves_others()
        else:
            raise AssertionError("the gateway reads on, so it keeps all responses")


CHECKS = [
    frames_cut_at_every_byte_store_nothing,
    a_bad_frame_closes_its_connection,
    a_bad_message_is_rejected_and_its_link_goes_on,
    xml_with_entities_or_deep_nesting_is_refused,
    a_thousand_links_work_and_one_too_many_is_refused,
    a_receiver_that_never_reads_leaves_messages_to_others,
    a_client_that_asks_and_never_reads_is_not_read_either,
]


def create_queue(gateway, queue):
    status, text = gateway.request("PUT", queue, queue_entry())
    assert status == 201, text


@pytest.fixture
def gateway(phalanx):
    """A node for each test, because the peak of its memory never falls."""
    with Gateway(phalanx) as gateway:
        create_queue(gateway, "others")
        gateway.assert_serves_others()
        yield gateway


def run(gateway, check):
    """After the check, the node must still serve, and the gateway must let go of everything."""
    create_queue(gateway, check.__name__)
    check(gateway, check.__name__)
    gateway.assert_serves_others()
    gauges = ["connections", "links", "send_bytes", "delivery_bytes"]
    wait_until("the gateway holds nothing", lambda: not any(map(gateway.gauge, gauges)))


@pytest.mark.parametrize("check", CHECKS)
def test_bad_input_does_no_harm(gateway, check):
    run(gateway, check)


@pytest.mark.release
def test_all_bad_input_together_takes_bounded_memory(gateway):
    before_mib = peak_memory_mib(gateway.pid(1))
    for check in CHECKS:
        run(gateway, check)
        growth_mib = peak_memory_mib(gateway.pid(1)) - before_mib
        print(f"{check.__name__}: peak +{growth_mib} MiB")
        assert growth_mib <= GROWTH_MIB_MAX, check.__name__
