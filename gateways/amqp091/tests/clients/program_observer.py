"""What a step goes on to do after its reply."""

from functools import partial

from frame_client import Refused
from phalanx_harness import wait_until
from phalanx_harness.differential import Eventually
from pika.spec import Queue
from program_generator import EXCHANGES, LINKS, QUEUES, STREAM
from program_state import State


class Observer:
    """Takes a step, and observes what goes on after its reply: deliveries, lengths and ends.

    RabbitMQ is brought to rest first. Otherwise the brokers could agree because neither has acted yet.
    """

    def __init__(self, host, run):
        self.host = host
        self.run = run
        self.state = State()
        #: The open channels and links that can hold deliveries, by name.
        self.readers = {}
        #: By consumer tag: its deliveries and its end, since they were last compared.
        self.events = {}
        #: The queues in which the current step may go on after its reply.
        self.affected = set()
        #: Whether the current step is over only when Phalanx counts the deliveries that the clients hold.
        self.checks_held = False

    def __call__(self, step):
        if self.affected:
            self.events = {}
        self.affected = set()
        self.checks_held = False
        try:
            reply = step.call(self)
        except Refused as refusal:
            reply = str(refusal)
        self.forget_ended()
        if not isinstance(reply, Eventually):
            self.affected |= self.state.streams
        if not self.affected:
            return reply
        if self.host.is_original:
            self._await_rest()
        return Eventually(partial(self._look, reply))

    def named(self, name):
        return f"{self.run}.{name}" if name in [*QUEUES, STREAM, *EXCHANGES] else name

    def affect(self, uses):
        self.affected.update(use.queue.name for use in uses)

    def round_trip(self, reader):
        """On a channel, Phalanx also finishes the earlier settlements before it replies."""
        if reader in LINKS:
            self.readers[reader].round_trip()
        else:
            self.readers[reader].call(Queue.Declare(queue="dead", passive=True))

    def forget(self, reader):
        self.affect(use for use in self.state.held + self.state.consumers if use.reader == reader)
        self.state.end_reader(reader)
        del self.readers[reader]

    def forget_ended(self):
        for name, reader in list(self.readers.items()):
            if reader.ended_by:
                if name in LINKS:
                    self.events.setdefault(name, []).append(reader.ended_by)
                self.forget(name)

    def _await_rest(self):
        queues = [queue for name, queue in self.state.queues.items() if name in self.affected]
        for queue in queues:
            # A classic queue answers this ahead of waiting settlements, so only the next count is final.
            self._counts(queue.name)
            if queue.is_abandoned:
                wait_until("RabbitMQ has deleted the queue", lambda: self._counts(queue.name) == "NOT_FOUND")
            if queue.is_stream and queue.name not in self.state.queues:
                wait_until("RabbitMQ has ended the consumers", partial(self._has_no_consumers, queue))
        if any(queue.is_quorum for queue in queues):
            self.host.await_quorum_queues()

    def _has_no_consumers(self, queue):
        self.host.poll()
        self.forget_ended()
        return not self.state.consumers_of(queue)

    def _look(self, reply):
        counts = [self._counts(name) for name in sorted(self.affected)]
        if self.host.is_original:
            for reader in {one.reader for one in self.state.consumers if one.queue.name in self.affected}:
                self.round_trip(reader)
        self.host.poll()
        self.forget_ended()
        events = [{"consumer": tag, "got": events} for tag, events in sorted(self.events.items())]
        return {"reply": reply, "deliveries": events, "queues": counts, "held by nobody": self._held_by_nobody()}

    def _counts(self, name):
        queue = self.state.queues.get(name)
        channel = self.host.channel(queue and queue.owner or 0)
        try:
            counts = channel.call(Queue.Declare(queue=self.named(name), passive=True))
        except Refused as refusal:
            if str(refusal) == "NOT_FOUND":
                self.state.queues.pop(name, None)
            return str(refusal)
        if queue and queue.is_stream:
            # RabbitMQ counts the messages of a stream only every few seconds.
            if self.host.is_original:
                counts.message_count = self.host.stream_length(self.named(name), queue.length > 0)
            queue.length = counts.message_count
            return {"ready": queue.length, "consumers": counts.consumer_count}
        # A quorum queue of RabbitMQ counts everybody who holds a message as a consumer, and none on standby.
        if queue and queue.is_quorum and (queue.is_single_active or self.state.has_other_holder(queue)):
            return {"ready": counts.message_count}
        return {"ready": counts.message_count, "consumers": counts.consumer_count}

    def _held_by_nobody(self):
        """Only Phalanx can tell: RabbitMQ's management API lags by seconds."""
        if self.host.is_original or not self.checks_held:
            return 0
        count = 0
        for name in self.affected & self.state.queues.keys() - self.state.streams:
            path = f"queues/{self.host.broker.vhost}/{self.named(name)}?columns=messages_unacknowledged"
            counted = self.host.broker.api("GET", path)[1].get("messages_unacknowledged", 0)
            count += abs(counted - sum(held.queue is self.state.queues[name] for held in self.state.held))
        return count
