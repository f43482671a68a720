"""Clients of AMQP 1.0 and of 0-9-1 work together, and see the same as with RabbitMQ.

Each scenario yields what it has seen, with a label.
"""

import random
import re
from datetime import datetime
from uuid import UUID

from phalanx_harness import wait_until
from pika import BasicProperties
from proton import byte, float32, int32, short, symbol, timestamp, ubyte, uint, ulong, ushort
from proton_client import Client, attempt, typed

ID = UUID(int=0xABCDEF << 64)
TARGETS = """/queues/a%2Fb%20%C3%A9+ /queues/none /queues/ /queues/a/b /queues/own /exchanges/none /exchanges/
    /exchanges//own /exchanges/amq.default/own /exchanges/inner /exchanges/amq.direct /exchanges/amq.direct/
    /exchanges/amq.direct/k%2F1 /exchanges/amq.direct/k/1 /exchange/amq.direct/old /exchange/amq.direct
    /amq/queue/own /amq/queue/none /queue/made /topic/old""".split()
RELAYED = ["/queues/own", "/queues/none", "/exchanges/amq.direct/old", "/exchanges/none", "/queues/"]
SOURCES = """/queues/a%2Fb%20%C3%A9+ /queues/none /queues/own /amq/queue/made /queue/made2
    /exchange/none/k""".split()
NUMBERS = {kind.__name__: kind(7) for kind in [byte, ubyte, short, ushort, int32, uint, int, ulong, float32]}
SENT = [
    {},
    {"durable": False, "priority": 7, "ttl": 600, "subject": "s", "address": "t", "group_id": "g"},
    {"id": "i", "correlation_id": "c", "reply_to": "r", "content_type": "a/b", "content_encoding": "gzip"},
    {"id": ID, "correlation_id": 7, "creation_time": 1_700_000_000.5, "reply_to": "/queues/a%20b"},
    {"id": b"\xff", "correlation_id": "c" * 300, "reply_to": "/exchanges/e/k"},
    {"properties": NUMBERS | {"t": timestamp(5_500), "b": b"\xff", "n": None, "y": True, "s": symbol("s")}},
    {"annotations": {"x-a": [1, "b"], "x-m": {"k": 1}, "x-basic-type": "t", "x-routing-key": "forged"}},
    {"annotations": {"x-cc": ["none"]}, "properties": {"x-p": 1}},
    {"annotations": {"x-opt-delivery-time": 1 << 45}},
    {"body": "text"},
    {"body": {"k": [1]}},
]
PUBLISHED = [
    {},
    {"delivery_mode": 2},
    {"delivery_mode": 1, "priority": 3, "expiration": "600000", "timestamp": 5, "type": "t", "app_id": "a"},
    {"message_id": "i", "correlation_id": ID.urn, "reply_to": "a b", "content_type": "text/plain"},
    {"content_encoding": "gzip", "reply_to": "/queues/r"},
    {"headers": {"s": "é", "i": 1, "l": 1 << 40, "b": b"\xff", "n": None, "t": datetime(2020, 1, 1)}},
    {"headers": {"list": [1], "map": {"k": 1}, "x-list": [1, "a"], "x-map": {"k": True}, "CC": ["none"]}},
    {"type": "amqp-1.0"},
]
#: The labels of the differences that the manual lists.
KNOWN = re.compile(r"undeliverable for 1.0, delivery_count$")


def declare(channel, queue, **arguments):
    named = {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}
    channel.queue_declare(queue, durable=True, arguments=named)


def get(channel, queue):
    wait_until(f"{queue} has a message", lambda: channel.queue_declare(queue, True).method.message_count)
    method, properties, body = channel.basic_get(queue, auto_ack=True)
    return typed(vars(properties) | {"exchange": method.exchange, "key": method.routing_key, "body": body})


def drain(channel, queue):
    found = iter(lambda: channel.basic_get(queue, auto_ack=True), (None, None, None))
    return [(method.exchange, method.routing_key, body) for method, _, body in found]


def addresses(broker, client, channel):
    declare(channel, "a/b é+")
    channel.queue_declare("own", exclusive=True)
    channel.exchange_declare("inner", internal=True)
    for exchange, key in [("amq.direct", "k/1"), ("amq.direct", "old"), ("amq.topic", "old")]:
        channel.queue_bind("own", exchange, key)
    for target in TARGETS:
        yield target, attempt(broker, Client.send, target, subject="old")
    for to in [*RELAYED, None]:
        yield f"to {to}", attempt(broker, Client.send, None, address=to)
    for source in SOURCES:
        yield f"from {source}", attempt(broker, Client.receiver, source)
    for queue in ["own", "made", "a/b é+"]:
        yield queue, drain(channel, queue)
    for source in ["/topic/new.*", "/exchange/amq.topic/new.#"]:
        receiver = client.receiver(source)
        yield f"from {source}", (client.send("/exchanges/amq.topic/new.a", "m"), receiver.receive().body)


def routing(_, client, channel):
    choice = random.Random(1).choice
    kinds = ["direct", "topic", "headers", "fanout"]
    keys = ["a", "b", "a.b", ""]
    for kind in kinds:
        arguments = {"alternate-exchange": "fanout"} if kind == "topic" else {}
        channel.exchange_declare(kind, kind, arguments=arguments)
        declare(channel, kind)
        channel.queue_bind(kind, kind, "a.*" if kind == "topic" else "a", {"n": 1})
    channel.exchange_bind("headers", "direct", "b")
    channel.queue_bind("topic", "headers", "", {"x-match": "all-with-x", "x-k": "v"})
    for number in range(40):
        to = f"/exchanges/{choice(kinds)}/{choice(keys)}"
        fields = {
            "properties": {"n": choice([1, ubyte(1), "1", 2])},
            "annotations": choice([None, {"x-k": "v"}, {"x-cc": [choice(keys)]}]),
        }
        yield f"{number} {to} {fields}", client.send(choice([to, None]), b"%d" % number, address=to, **fields)
    for kind in kinds:
        yield kind, drain(channel, kind)


def conversion(_, client, channel):
    for queue in ["old", "new"]:
        declare(channel, queue)
        channel.queue_bind(queue, "amq.fanout")
    for number, fields in enumerate(SENT):
        client.send("/exchanges/amq.fanout/k", **fields)
        yield f"sent {number} for 0-9-1", get(channel, "old")
        yield f"sent {number} for 1.0", client.take("new")
    for number, fields in enumerate(PUBLISHED):
        channel.basic_publish("", "new", b"\x00\x53\x77\xa1\x01m", BasicProperties(**fields))
        yield f"published {number}", client.take("new")


def dead_letters(_, client, channel):
    channel.exchange_declare("dead", "fanout")
    for queue in ["dead-old", "dead-new"]:
        declare(channel, queue)
        channel.queue_bind(queue, "dead")
    declare(channel, "work", queue_type="quorum", dead_letter_exchange="dead")
    declare(channel, "short", max_length=1, dead_letter_exchange="dead")
    declare(channel, "full", max_length=1, overflow="reject-publish-dlx", dead_letter_exchange="dead")
    client.send("/queues/work", "text", id=ID, subject="s", ttl=600, properties={"n": ulong(1)})
    yield "first", client.take("work", "RELEASED")
    yield "released", client.take("work", "MODIFIED", failed=True, annotations={symbol("x-opt-n"): 1})
    yield "failed", client.take("work", "MODIFIED", undeliverable=True, annotations={symbol("x-opt-w"): "w"})
    yield "undeliverable for 0-9-1", get(channel, "dead-old")
    yield "undeliverable for 1.0", client.take("dead-new")
    channel.basic_publish("", "work", "m")
    client.take("work", "REJECTED")
    yield "rejected for 0-9-1", get(channel, "dead-old")
    yield "rejected for 1.0", client.take("dead-new")
    for queue in ["short", "full"]:
        yield queue, [client.send(f"/queues/{queue}", body) for body in [b"1", b"2"]]
        yield f"overflow of {queue}", client.take("dead-new")


def expiry(_, client, channel):
    declare(channel, "expiring")
    client.send("/queues/expiring", b"absolute", expiry_time=1)
    client.send("/queues/expiring", b"relative", ttl=0.01)
    channel.connection.sleep(0.5)
    yield "left", drain(channel, "expiring")


def order(_, client, channel):
    for queue, arguments in [("plain", {}), ("ranked", {"max_priority": 5})]:
        declare(channel, queue, **arguments)
        # Proton leaves out a priority of 4.
        for priority in [4, 1, 5, 9, 0]:
            client.send(f"/queues/{queue}", b"%d" % priority, priority=priority, group_id="g")
        yield queue, drain(channel, queue)


def direct_reply(_, client, channel):
    replies = []
    declare(channel, "requests")
    channel.basic_consume("amq.rabbitmq.reply-to", lambda *reply: replies.append(reply[3]), auto_ack=True)
    channel.basic_publish("", "requests", "m", BasicProperties(reply_to="amq.rabbitmq.reply-to"))
    address = client.receiver("/queues/requests").receive().reply_to
    yield "outcomes", [client.send(address, b"1"), client.send(None, b"2", address=address)]
    wait_until("both replies have come", lambda: channel.connection.process_data_events() or replies[1:])
    yield "replies", replies


def management(broker, client, _):
    def ask(*request):
        status, body = client.manage(*request)
        if isinstance(body, dict):
            body |= {name: type(body[name]) for name in ["leader", "replicas"] if name in body}
        return str(request), (status, typed(body) if status < 300 else None)

    binding = {"source": "e 1", "destination_queue": "q 1", "binding_key": "k;1", "arguments": {}}
    quorum = {"arguments": {"x-queue-type": "quorum", "x-max-length": 9}}
    yield ask("GET", "/queues/q%201")
    for body in [{}, {"durable": True}, {"auto_delete": True}, {"exclusive": True}, {"colour": 1}]:
        yield ask("PUT", "/queues/q%201", body)
    for name in ["q2", "amq.q", ""]:
        yield ask("PUT", f"/queues/{name}", quorum)
    yield ask("POST", "/bindings", binding)
    for name, kind in [("e%201", "topic"), ("e%201", "direct"), ("e2", "none"), ("amq.e", "topic")]:
        yield ask("PUT", f"/exchanges/{name}", {"type": kind})
    yield ask("POST", "/bindings", binding)
    yield ask("GET", "/bindings?src=e%201&dstq=q+1&key=k%3B1")
    yield ask("POST", "/bindings", binding | {"arguments": {"a": 1}})
    yield ask("DELETE", "/bindings/src=e%201;dstq=q%201;key=k%3B1;args=")
    yield "bound", client.send("/exchanges/e%201/k%3B1")
    [left] = client.manage("GET", "/bindings?src=e%201&dstq=q%201&key=k%3B1")[1]
    yield "unbound", (client.manage("DELETE", left["location"]), client.send("/exchanges/e%201/k%3B1"))
    for path in ["q%201/messages", "none/messages", "q%201", "none"]:
        yield ask("DELETE", f"/queues/{path}")
    for name in ["e%201", "none", "amq.topic"]:
        yield ask("DELETE", f"/exchanges/{name}")
    with Client(broker) as owner:
        owner.manage("PUT", "/queues/mine", {"exclusive": True})
        yield "exclusive", (client.send(None, address="/queues/mine"), owner.take("mine"))
        yield ask("GET", "/queues/mine")
        yield ask("DELETE", "/queues/mine")
    wait_until("the exclusive queue is gone", lambda: client.manage("GET", "/queues/mine")[0] == 404)


def deleted_exchange(broker, _, channel):
    def send_after_deletion(client):
        client.sender("/exchanges/gone")
        client.manage("DELETE", "/exchanges/gone")
        # The detach may arrive behind the outcomes of the first messages.
        return tuple(client.send("/exchanges/gone") for _ in range(3))

    channel.exchange_declare("gone", "fanout")
    yield "the link", attempt(broker, send_after_deletion)


SCENARIOS = [addresses, deleted_exchange, routing, conversion, dead_letters, expiry, order, direct_reply, management]


def observe(scenario, broker, other_node):
    with Client(broker) as client, other_node.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield from scenario(broker, client, channel)


def differences(label, theirs, ours):
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in theirs | ours:
            yield from differences(f"{label}, {key}", theirs.get(key), ours.get(key))
    elif theirs != ours and not KNOWN.search(label):
        yield f"{label}: RabbitMQ {theirs}, Phalanx {ours}"


def compare_scenario(scenario, original, *ours):
    """Returns a line for each difference."""
    found = []
    runs = observe(scenario, original, original), observe(scenario, ours[0], ours[-1])
    for (label, theirs), (_, seen) in zip(*runs, strict=True):
        found += differences(label, theirs, seen)
    return found
