"""What operators of Kafka, RabbitMQ and Service Bus do, from the overview. Their clients check each effect."""

import json
import re

import pika
from depot import BUSY_PARTITION, EXPIRED, HELD, LAG, OLD_RECORDS, PARTITIONS, READ_RECORDS, REJECTED, SESSION_STATE
from phalanx_harness import wait_until
from playwright.sync_api import expect
from tasks import Mouse

CLICKS_MAX = 3
PAGES = {
    "topics": "topics?",
    "group": "object?kind=kafka.consumer-group&name=analytics&",
    "reset": "change-object?kind=kafka.consumer-group&name=analytics&do=reset&",
    "exchanges": "exchanges?",
    "route": "object?kind=amqp.exchange&name=orders&do=route&input-routing_key=order.paid&",
    "test-message": "change-object?kind=amqp.exchange&name=orders&do=send&",
    "holders": "queue?name=labels&",
    "connections": "connections?",
}


def column(table, heading):
    """The texts of the cells below a heading."""
    position = table.locator("th").all_inner_texts().index(heading) + 1
    return table.locator(f"td:nth-child({position})").all_inner_texts()


def which_group_lags(hand, depot):
    """Which group lags, and on which partition?"""
    hand.sees("Kafka consumer group analytics", "h1")
    hand.link("analytics", "#findings")
    table = hand.page.get_by_role("table", name="Partitions")
    lagging = [row for row in zip(column(table, "Partition"), column(table, "Lag")) if row[1] != "0"]
    assert lagging == [(str(BUSY_PARTITION), f"{LAG:,}")], lagging


def reset_it(hand, depot):
    """Reset it to an hour ago"""
    hand.link("analytics", "#findings")
    hand.link("Reset offsets")
    expect(hand.page.locator("[name=input-to]")).to_be_focused()
    for typed in ["latest", "1 hour ago"]:
        hand.page.keyboard.press("Control+a")
        hand.page.keyboard.type(typed)
        expect(hand.page.locator("#preview input")).to_have_value(re.compile(typed))
    assert depot.committed() == [READ_RECORDS] * PARTITIONS
    hand.button("Reset offsets")
    assert depot.committed() == [OLD_RECORDS] * PARTITIONS


def why_no_queue(hand, depot):
    """Why does a routing key reach no queue?"""
    hand.link("Exchanges", "nav.side")
    hand.link(re.compile("^orders$"))
    hand.enter("Routing key", "order.paid")
    hand.sees("reaches no queue: no binding matches", "#answer")
    hand.sees(r"order\.\*\.paid not taken", "#answer")


def who_holds_them(hand, depot):
    """Who holds this queue's messages? Close that connection"""
    hand.link("labels", "#first")
    table = hand.page.get_by_role("table", name="connections")
    assert (column(table, "Client name"), column(table, "Held")) == (["label-printer-2"], [str(HELD)])
    hand.link("Close", "#holders")
    hand.sees("Client name label-printer-2")
    hand.button("Close")

    def is_closed():
        try:
            depot.holder.process_data_events()
        except pika.exceptions.ConnectionClosedByBroker as closed:
            return closed.reply_code == pika.spec.CONNECTION_FORCED

    wait_until("the client is told", is_closed)
    wait_until("its messages wait again", lambda: depot.waiting("labels") == HELD)


def send_back_one_reason(hand, depot):
    """Send back RabbitMQ's dead letters of one reason"""
    hand.link("Dead letters", "nav.side")
    hand.link("Send these back", "tr:has-text('rejected')")
    hand.button(f"Send back {REJECTED} messages")
    wait_until("they are back", lambda: depot.waiting("shipping") == REJECTED)
    bodies = [depot.channel.basic_get("shipping", auto_ack=True)[2] for _ in range(REJECTED)]
    assert sorted(json.loads(body)["order"] for body in bodies) == list(range(REJECTED))
    assert depot.waiting("shipping.dead") == EXPIRED


def state_of_a_session(hand, depot):
    """What is the state of a Service Bus session?"""
    hand.link("Sessions", "nav.side")
    hand.link("customer-42")
    expect(hand.page.locator("#detail")).to_contain_text(SESSION_STATE)


def run(page, depot):
    for task in [which_group_lags, reset_it, why_no_queue, who_holds_them, send_back_one_reason, state_of_a_session]:
        page.goto(depot.url())
        hand = Mouse(page)
        task(hand, depot)
        assert hand.clicks <= CLICKS_MAX, f"{task.__doc__}: {hand.clicks} clicks"
        print(f"{hand.name:8}  {hand.clicks} of {CLICKS_MAX} clicks  {task.__doc__}")
