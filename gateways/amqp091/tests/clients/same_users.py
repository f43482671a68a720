"""Users that RabbitMQ has exported log in to Phalanx as they did, and may do no more than there."""

import json
from dataclasses import replace

from phalanx_harness import PASSWORD, Login, wait_until
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker

#: Shorter than a password of Phalanx may be.
SECRET = "pä"
QUEUES = ["shop.", "shop.orders", "my-shop", "a.c"]
#: The tags, and the expressions for configure, write and read.
USERS = {
    "ann": ([], "shop.*", r"^(?!amq\.).*", r"^shop\..+"),
    "bob": (["policymaker", "management"], ".+", "^.*$", r"^(a|b)\.(c|d)$|^shop.orders$"),
    "eve": (["management"], ".*", "^$", "^(?!shop)"),
}
POLICY = {"pattern": "^none$", "definition": {"max-length": 1}}


def rights(broker):
    """Which of these things the broker lets its user do."""
    actions = {
        "get": lambda channel, queue: channel.basic_get(queue),
        "send": lambda channel, queue: channel.basic_publish("", queue, "m"),
        # There is no such exchange, so this only asks for the right.
        "configure": lambda channel, name: channel.exchange_delete(name),
    }
    found = {"API": broker.api("GET", "queues")[0], "policy": broker.api("PUT", "policies/%2F/p", POLICY)[0]}
    with broker.connect() as connection:
        for name, action in actions.items():
            for queue in QUEUES:
                channel = connection.channel()
                channel.confirm_delivery()
                try:
                    action(channel, queue)
                except ChannelClosedByBroker as closed:
                    found[name, queue] = closed.reply_code
    return found


def export(original):
    for queue in QUEUES:
        original.api("PUT", f"queues/%2F/{queue}", {"durable": True})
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


def compare_users(original, ours, nodes):
    definitions = export(original)
    nodes.ask("import", "rabbitmq", stdin=json.dumps(definitions))
    for user, node in zip(USERS, ours):
        theirs, found = (rights(replace(broker, login=(user, SECRET))) for broker in (original, node))
        assert theirs == found, (user, theirs, found)
        for path in [f"permissions/%2F/{user}?columns=configure,write,read", f"users/{user}?columns=name,tags"]:
            assert original.api("GET", path) == node.api("GET", path), path
    print("ok: imported users have their passwords, tags and permissions")

    def accepts(*login):
        return replace(ours[1], login=login).accepts()

    ann = next(user for user in definitions["users"] if user["name"] == "ann")
    assert not any(accepts("ann", wrong) for wrong in ["", "wrong", ann["password_hash"]])
    assert nodes.has_failed_login("user:ann") and not accepts("guest", "guest")
    assert nodes.run("queue", "list", login=Login("ann", SECRET)).returncode != 0, "only this gateway takes it"
    connection = replace(ours[1], login=("ann", SECRET)).connect()
    nodes.set_password("ann", PASSWORD)
    wait_until("the connection has ended", lambda: has_ended(connection))
    nodes.ask("import", "rabbitmq", stdin=json.dumps({"users": [ann]}))
    assert accepts("ann", PASSWORD) and not accepts("ann", SECRET)
    assert ours[0].api("PUT", "users/ann", ann)[0] == 204
    assert accepts("ann", SECRET) and not accepts("ann", PASSWORD)
    print("ok: a new password ends the imported one, and only a PUT brings that back")
