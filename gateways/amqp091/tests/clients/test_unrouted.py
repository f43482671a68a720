"""The books lead from a count of unroutable messages to their exchange or topic, key and sender."""

import pytest
from phalanx_harness import ADMINISTRATOR, PASSWORD, Login, SecuredCluster
from rabbitmq_server import Broker
from same_statistics import connect


@pytest.fixture
def cluster(phalanx):
    with SecuredCluster(phalanx, gateway="amqp") as nodes:
        yield nodes


def sources(cluster, name, login=None):
    return {
        source["name"]: (source["count"], [(one["routing_key"], one["sender"]) for one in source["examples"]])
        for source in cluster.ask("books", name, login=login)["unrouted"]
    }


def test_an_exchange_names_its_last_keys_and_their_senders_after_all_nodes_have_restarted(cluster):
    with connect(Broker(cluster.gateway_ports[2], 0, 0, ADMINISTRATOR), "mailer") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.exchange_declare("shop", "topic", durable=True)
        channel.queue_declare("mail", durable=True)
        channel.queue_bind("mail", "shop", "mail.*")
        for exchange, key in [("shop", "mails.welcome")] * 16 + [
            ("shop", "mail.bill"),
            ("shop", "mail"),
            ("", "nowhere"),
        ]:
            channel.basic_publish(exchange, key, b"m")
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.wait_ready()
    found = sources(cluster, "(routing)")
    sender = found["shop"][1][0][1]
    assert sender.startswith(f"{ADMINISTRATOR[0]} at 127.0.0.1:") and sender.endswith(" (mailer)")
    of_shop = (17, [("mail", sender), ("mails.welcome", sender)])
    assert found == {"shop": of_shop, "amq.default": (1, [("nowhere", sender)])}
    assert sources(cluster, "shop") == {"shop": of_shop}


def test_a_topic_names_the_caller_and_shows_keys_only_to_those_who_may_browse(cluster):
    cluster.create_user("sender", [("allow", "send", "events")])
    cluster.create_user("observer", [("allow", "observe", "events")])
    sender, observer = Login("sender", PASSWORD), Login("observer", PASSWORD)
    cluster.ask("topic", "create", "events")
    forged = "phalanx-unrouted-sender=somebody"
    cluster.ask("send", "events", "m", "--routing-key", "order.paid", "--header", forged, login=sender)
    assert sources(cluster, "events") == {"": (1, [("order.paid", "user:sender")])}
    assert sources(cluster, "events", observer) == {"": (1, [])}
