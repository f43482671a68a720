"""Users that RabbitMQ exports, and the operations by which their permissions are compared."""

import itertools
from dataclasses import replace

from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker
from proton_client import Client, attempt

#: Shorter than a password of Phalanx may be.
SECRET = "pä"
#: Each is a queue, and an exchange that leads to the queue `hidden`.
NAMES = ["shop.", "shop-orders", "my-shop", "a.c", "é1"]
#: The tags, and the expressions for configure, write and read.
USERS = {
    "ann": ([], "shop.*", r"^(?!amq\.).*", r"^shop\..+|^...$"),
    "bob": (["policymaker", "management"], "^(amq.gen.*|shop.*)$", ".+", r"^(a|b)\.(c|d)$|^shop.orders$"),
    "eve": (["management"], "^((?!hop).)*$", "shop", r"\d$|(?<!my-)shop"),
    "joe": (["administrator"], "", "^$", "(?i)^SHOP"),
}
POLICY = {"pattern": "^none$", "definition": {"max-length": 1}}
ACTIONS = {
    "get": lambda channel, name: channel.basic_get(name),
    "consume": lambda channel, name: channel.basic_cancel(channel.basic_consume(name, print)),
    "send": lambda channel, name: channel.basic_publish("", name, "m"),
    "publish": lambda channel, name: channel.basic_publish(name, "", "m", mandatory=True),
    "purge": lambda channel, name: channel.queue_purge(name),
    "bind": lambda channel, name: channel.queue_bind(name, "shop-orders"),
    "look": lambda channel, name: channel.queue_declare(name, passive=True),
    "declare": lambda channel, name: channel.queue_declare(name, durable=True),
    "declare exchange": lambda channel, name: channel.exchange_declare(name, "fanout", durable=True),
    # There is no such exchange, so this only asks for the right.
    "delete": lambda channel, name: channel.exchange_delete(f"{name}-none"),
}


def rights(broker):
    """Which of these things the broker refuses its user."""
    get = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
    requests = [("GET", "queues/%2F/hidden"), ("PUT", "policies/%2F/p", POLICY), ("POST", "queues/%2F/hidden/get", get)]
    refused = {request[1] for request in requests if broker.api(*request)[0] >= 400}
    if not replace(broker, vhost="other").accepts():
        refused.add("other vhost")
    with broker.connect() as connection:
        for (verb, action), name in itertools.product(ACTIONS.items(), NAMES):
            try:
                with connection.channel() as channel:
                    channel.confirm_delivery()
                    action(channel, name)
            except ChannelClosedByBroker as closed:
                refused.add((verb, name, closed.reply_code))
    for name in NAMES[1:4]:
        for action, kind in [(Client.send, "queues"), (Client.send, "exchanges"), (Client.receiver, "queues")]:
            # With its outcome, so what is allowed must also work.
            refused.add((action.__name__, kind, name, attempt(broker, action, f"/{kind}/{name}")))
    return refused


def export(original):
    original.api("PUT", "vhosts/other")
    with original.connect() as connection:
        channel = connection.channel()
        for name in ["hidden", *NAMES]:
            ACTIONS["declare"](channel, name)
            ACTIONS["declare exchange"](channel, name)
            channel.queue_bind("hidden", name)
    for user, (tags, *patterns) in USERS.items():
        algorithm = f"rabbit_password_hashing_sha{512 if user == 'bob' else 256}"
        original.api("PUT", f"users/{user}", {"password": SECRET, "tags": tags, "hashing_algorithm": algorithm})
        original.api("PUT", f"permissions/%2F/{user}", dict(zip(["configure", "write", "read"], patterns)))
    return original.api("GET", "definitions")[1]


def has_ended(connection):
    try:
        connection.process_data_events(0)
    except ConnectionClosedByBroker:
        return True
    return False
