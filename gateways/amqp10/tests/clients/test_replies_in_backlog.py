"""Times replies by correlation id beside a backlog.

Each reply is taken by a new link with a selector, on three nodes. The time beside the backlog includes
building the index. `--requests` and `--backlog` set the sizes.
"""

import json
import time

import pytest
from phalanx_harness import TIMEOUT_S, Cluster
from proton import Message
from proton.handlers import MessagingHandler
from proton.reactor import Container, Selector

REQUESTERS = 8
RATIO_MAX = 1.5
MESSAGES_PER_SEND = 100_000


class RequestsAndReplies(MessagingHandler):
    """The requesters and their server, on one connection."""

    def __init__(self, address, count):
        super().__init__(prefetch=0, auto_accept=False)
        self.address = address
        self.count = count
        self.asked = 0
        self.answered = 0
        self.answered_at_last_check = 0
        self.began = time.monotonic()
        self.first_reply_s = None

    def on_start(self, event):
        self.container = event.container
        self.connection = self.container.connect(self.address, reconnect=False)
        self.requests = self.container.create_sender(self.connection, "requests")
        self.replies = self.container.create_sender(self.connection, "replies")
        self.container.create_receiver(self.connection, "requests", name="server").flow(self.count)
        self.watchdog = self.container.schedule(TIMEOUT_S, self)
        for _ in range(REQUESTERS):
            self.ask()

    def ask(self):
        if self.asked == self.count:
            return
        self.asked += 1
        name = f"ID:request-{self.asked}"
        self.requests.send(Message(id=name, durable=True, body="question"))
        selector = Selector(f"JMSCorrelationID = '{name}'")
        self.container.create_receiver(self.connection, "replies", name=name, options=selector).flow(1)

    def on_message(self, event):
        self.accept(event.delivery)
        if event.link.name == "server":
            self.replies.send(Message(correlation_id=event.message.id, durable=True, body="answer"))
            return
        assert event.message.correlation_id == event.link.name, event.message
        self.first_reply_s = self.first_reply_s or time.monotonic() - self.began
        event.link.close()

    def on_link_closed(self, event):
        event.link.free()
        self.answered += 1
        self.ask()
        if self.answered == self.count:
            self.watchdog.cancel()
            self.connection.close()

    def on_timer_task(self, event):
        assert self.answered > self.answered_at_last_check, f"stuck after {self.answered} replies"
        self.answered_at_last_check = self.answered
        self.watchdog = self.container.schedule(TIMEOUT_S, self)


def other_reply(number):
    headers = {"phalanx-amqp-message-id": f"ID:reply-{number}"}
    reply = {"body": "x" * 100, "correlation_id": f"ID:other-{number}", "priority": 4, "headers": headers}
    return json.dumps(reply)


def measure(phalanx, count, backlog):
    with Cluster(phalanx, shards=1, gateway="amqp10") as nodes:
        for queue in ("requests", "replies"):
            nodes.ask("queue", "create", queue)
        for first in range(0, backlog, MESSAGES_PER_SEND):
            numbers = range(first, min(first + MESSAGES_PER_SEND, backlog))
            nodes.ask("send", "replies", "--json", stdin="\n".join(map(other_reply, numbers)))
        # Both runs use the leader's gateway, so that neither has an extra hop.
        leader = nodes.leader("replies")
        run = RequestsAndReplies(nodes.gateway_addresses[leader], count)
        Container(run).run()
        seconds = time.monotonic() - run.began
        assert run.answered == count, run.answered
        assert nodes.ask("queue", "info", "replies")["ready"] == backlog
    print(f"{count} replies beside {backlog}: {seconds:.1f} s, the first after {run.first_reply_s:.2f} s")
    return seconds


@pytest.mark.slow
@pytest.mark.release
def test_a_backlog_hardly_slows_replies_by_correlation_id(phalanx, pytestconfig):
    options = pytestconfig.option
    alone_s = measure(phalanx, options.requests, 0)
    assert measure(phalanx, options.requests, options.backlog) / alone_s <= RATIO_MAX
