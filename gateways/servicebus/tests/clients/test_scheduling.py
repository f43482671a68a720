"""A scheduled message enters its entity when it is due, with azure-servicebus."""

from datetime import UTC, datetime, timedelta

import pytest
from azure.servicebus import ServiceBusMessage
from azure.servicebus.management import SqlRuleAction
from phalanx_harness import Cluster, wait_until
from sdk import connect, plain_administration, receive


@pytest.fixture(scope="module")
def address(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=2, gateway="servicebus") as node:
        yield node.gateway_addresses[1]


def at(seconds):
    return datetime.now(UTC) + timedelta(seconds=seconds)


def test_a_subscription_that_is_made_anew_gets_what_was_scheduled_before(address):
    admin = plain_administration(address)
    admin.create_topic("t")
    admin.create_subscription("t", "s")
    with connect(address) as client:
        client.get_topic_sender("t").schedule_messages(ServiceBusMessage("x"), at(8))
        admin.delete_subscription("t", "s")
        admin.create_subscription("t", "s")
        wait_until("it is due", lambda: admin.get_topic_runtime_properties("t").scheduled_message_count == 0)
        assert [str(one) for one in client.get_subscription_receiver("t", "s").peek_messages(9)] == ["x"]


def test_a_due_message_goes_behind_the_backlog_of_its_session(address):
    admin = plain_administration(address)
    admin.create_queue("q", requires_session=True)
    with connect(address) as client, client.get_queue_sender("q") as sender:
        messages = [ServiceBusMessage(body, session_id="ann") for body in ["late", "1", "2"]]
        messages[0].scheduled_enqueue_time_utc = at(4)
        sender.send_messages(messages)
        wait_until("it is due", lambda: admin.get_queue_runtime_properties("q").scheduled_message_count == 0)
        received = receive(client.get_queue_receiver("q", session_id="ann"), 3)
        assert [str(one) for one in received] == ["1", "2", "late"]
        assert received[1].enqueued_time_utc <= received[2].enqueued_time_utc


def test_a_topic_with_a_scheduled_message_outlives_an_idle_one(address):
    admin = plain_administration(address)
    admin.create_topic("busy", auto_delete_on_idle=timedelta(seconds=5))
    with connect(address) as client:
        client.get_topic_sender("busy").schedule_messages(ServiceBusMessage("x"), at(3600))
    admin.create_topic("idle", auto_delete_on_idle=timedelta(seconds=6))
    wait_until("the idle one is gone", lambda: "idle" not in [one.name for one in admin.list_topics()])
    assert "busy" in [one.name for one in admin.list_topics()]


def test_a_rule_delays_events_by_their_time_of_expiry(address):
    admin = plain_administration(address)
    admin.create_topic("events")
    admin.create_subscription("events", "s")
    admin.delete_rule("events", "s", "$Default")
    action = "SET sys.TimeToLive = '00:10:00'; SET sys.ScheduledEnqueueTimeUtc = sys.ExpiresAtUtc"
    admin.create_rule("events", "s", "later", action=SqlRuleAction(action))
    with connect(address) as client:
        client.get_topic_sender("events").send_messages(ServiceBusMessage("x"))
    assert admin.get_subscription_runtime_properties("events", "s").active_message_count == 0
    assert admin.get_topic_runtime_properties("events").scheduled_message_count == 1
