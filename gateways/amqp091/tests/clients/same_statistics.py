"""After the same seeded program, each field of RabbitMQ's management API has the same value in Phalanx."""

import random
from contextlib import ExitStack, suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from urllib.parse import quote

import pika
from pika.exceptions import UnroutableError

CLIENTS = 3
STEPS = 40
QUEUES = {
    "classic": {},
    "quorum": {"x-queue-type": "quorum"},
    "limited": {"x-queue-type": "quorum", "x-delivery-limit": 50},
    "unlimited": {"x-queue-type": "quorum", "x-delivery-limit": -1},
    "single": {"x-single-active-consumer": True},
}
#: Both have these, with the same type, but the value depends on the machine or on the moment.
VARYING = """
    *.node *.user *.leader *.members *.online *.port *.peer_port *.connected_at *.connection_name *.rate
    *.recv_oct *.send_oct connections.*.name channels*.name *.channel_details.name *.consumer_capacity
    *.consumer_utilisation overview.cluster_name overview.erlang_* overview.churn_rates.c*
    nodes.name nodes.os_pid nodes.uptime nodes.processors nodes.mem_used nodes.mem_limit nodes.disk_free
    nodes.disk_free_limit nodes.fd_* nodes.enabled_plugins
""".split()
#: The table of statistics in the manual explains each of these.
DIFFERENT = """
    *.reductions* *.garbage_collection.* *.user_who_performed_action *.idle_since *.recv_cnt *.send_cnt
    *.message_bytes_* *.memory *.messages_ram *.messages_*_ram *.messages_paged_out *.messages_ready_normal
    *.messages_ready_returned *.storage_version *.publishers *.open_files.* *.arguments.x-queue-type
    queue*.quorum.single_active_consumer_tag queue*limited.single_active_consumer_tag
    queues.*.single_active_consumer_tag exchanges.amq.rabbitmq.* vhost.cluster_state.*
    overview.sample_retention_policies.* overview.exchange_types overview.listeners overview.contexts
    overview.crypto_lib_version overview.message_stats.disk_* overview.object_totals.exchanges
    nodes.applications nodes.auth_mechanisms nodes.c* nodes.db_dir nodes.erlang_* nodes.exchange_types
    nodes.gc_* nodes.log_files nodes.metrics_gc_* nodes.net_ticktime nodes.proc_used* nodes.queue_*
    nodes.run_queue *.consumer_timeout *.classic.messages_persistent *.single.messages_persistent
""".split()


def connect(broker, name):
    credentials = pika.PlainCredentials(*broker.login)
    properties = {"connection_name": name}
    parameters = pika.ConnectionParameters(
        "127.0.0.1", broker.port, broker.vhost, credentials, heartbeat=0, client_properties=properties
    )
    return pika.BlockingConnection(parameters)


def run_program(stack: ExitStack, nodes, seed):
    """Leaves its clients connected, each to another node if there are several. Returns their channels."""
    draw = random.Random(seed)
    host = f"s{seed}"
    nodes = [replace(nodes[client % len(nodes)], vhost=host) for client in range(CLIENTS)]
    nodes[0].api("PUT", f"vhosts/{host}")
    channels = [stack.enter_context(connect(node, f"c{at}")).channel() for at, node in enumerate(nodes)]
    channels[0].exchange_declare("all", "fanout", durable=True)
    for queue, arguments in QUEUES.items():
        draw.choice(channels).queue_declare(queue, durable=True, arguments=arguments)
        channels[0].queue_bind(queue, "all")
        channels[0].queue_bind(queue, "amq.direct", queue)
    # Without confirms, a publish and a later step on another channel could come in either order.
    for channel in channels[1:]:
        channel.confirm_delivery()
    for _ in range(STEPS):
        step = draw.choice([publish, publish, get, get, use_http])
        client = draw.randrange(1, CLIENTS)
        step(draw, channels[client], nodes[client], draw.choice(list(QUEUES)))
    for queue in draw.sample(list(QUEUES), 4):
        channel = draw.choice(channels)
        channel.basic_qos(prefetch_count=draw.randint(1, 3))
        channel.basic_consume(queue, lambda *_: None, auto_ack=draw.random() < 0.3, consumer_tag=queue)
    for exchange in draw.choices(["all", "amq.topic"], k=3):
        channels[0].basic_publish(exchange, "nowhere", b"m")
    return channels


def publish(draw, channel, _node, queue):
    exchange, key = draw.choice([("all", ""), ("", queue), ("amq.direct", queue), ("amq.direct", "nowhere")])
    with suppress(UnroutableError):
        channel.basic_publish(exchange, key, b"m" * 100, mandatory=draw.random() < 0.5)


def get(draw, channel, _node, queue):
    # RabbitMQ would count a channel that keeps a message of a quorum queue as its consumer.
    end = draw.choice(["automatic", "ack", "requeue", "reject", "ack" if "x-queue-type" in QUEUES[queue] else "keep"])
    method, _, _ = channel.basic_get(queue, auto_ack=end == "automatic")
    if method and end == "ack":
        channel.basic_ack(method.delivery_tag)
    elif method and end in ("requeue", "reject"):
        channel.basic_reject(method.delivery_tag, requeue=end == "requeue")
    # A settlement has no response of its own.
    channel.queue_bind(queue, "all")


def use_http(draw, _channel, node, queue):
    if draw.random() < 0.5:
        message = {"routing_key": draw.choice([queue, "nowhere"]), "payload": "m", "properties": {}}
        node.api("POST", f"exchanges/{node.vhost}/amq.direct/publish", message | {"payload_encoding": "string"})
    else:
        request = {"count": draw.randint(1, 3), "ackmode": "ack_requeue_false", "encoding": "auto"}
        node.api("POST", f"queues/{node.vhost}/{queue}/get", request)


def read_host(node, host):
    """The responses about a virtual host, with each item under a name that is the same on both brokers."""

    def read(path):
        status, body = node.api("GET", path)
        assert status == 200, (path, body)
        return body

    def with_tags(item):
        return item | {"consumer_details": {one["consumer_tag"]: one for one in item.get("consumer_details", [])}}

    connections = read(f"vhosts/{host}/connections")
    clients = {one["name"]: one.get("client_properties", {}).get("connection_name") for one in connections}
    channels = read(f"vhosts/{host}/channels")
    channels = {clients.get(one["connection_details"].get("name")): one for one in channels}
    queues = {one["name"]: one for one in read(f"queues/{host}")}
    return {
        "vhost": read(f"vhosts/{host}"),
        "queues": queues,
        "queue": {name: with_tags(read(f"queues/{host}/{name}")) for name in queues},
        "exchanges": {one["name"]: one for one in read(f"exchanges/{host}")},
        "connections": {clients[one["name"]]: one for one in connections},
        "channels": channels,
        "channels-singly": {key: with_tags(read(f"channels/{quote(one['name'])}")) for key, one in channels.items()},
        "consumers": {one["consumer_tag"]: one for one in read(f"consumers/{host}")},
    }


def read_cluster(node):
    return {"overview": node.api("GET", "overview")[1], "nodes": node.api("GET", "nodes")[1][0]}


def flatten(value, path=""):
    if not isinstance(value, dict):
        return {path[1:]: value}
    return {key: leaf for name, inner in value.items() for key, leaf in flatten(inner, f"{path}.{name}").items()}


def differences(theirs, ours):
    """RabbitMQ's value and ours, by field. Tools take an absent field for an empty one, and so does this."""
    theirs, ours = flatten(theirs), flatten(ours)
    counters = {path for path in ours if ".message_stats." in path}
    found = {}
    for path in sorted(theirs.keys() | counters):
        expected, actual = theirs.get(path), ours.get(path)
        if any(fnmatchcase(path, pattern) for pattern in DIFFERENT):
            continue
        if any(fnmatchcase(path, pattern) for pattern in VARYING):
            is_same = not expected or type(expected) is type(actual) or type(expected) is float and actual == 0
        else:
            is_same = (expected or None) == (actual or None)
        if not is_same:
            found[path] = expected, actual
    return found
