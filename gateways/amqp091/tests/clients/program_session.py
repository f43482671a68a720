"""Carries out the steps of a program on one broker. Each returns what a client can see of its outcome."""

import itertools
import time
from contextlib import suppress
from functools import partial

from frame_client import Refused
from link_client import Link
from phalanx_harness import wait_until
from phalanx_harness.differential import Eventually, Inconclusive
from pika.spec import Basic, Confirm, Queue, Tx
from program_generator import LINKS
from program_host import PREFETCH_MAX
from program_messages import (
    FILTER_VALUE,
    FUTURE_S,
    LABEL_BYTES,
    PAST_S,
    content,
    describe,
    describe_transfer,
    message_of,
)
from program_state import Consumer, Declared
from program_streams import Reading
from program_topology import TopologySteps
from proton import Delivery, int32, symbol, timestamp

#: The connection of each channel. `tx` is transactional, and `last` is kept for `drain`.
CONNECTIONS = {"one": 0, "two": 0, "tx": 0, "other": 1, "last": 0}
SKIPPED = "skipped"
OUTCOMES = {"ack": Delivery.ACCEPTED, "reject": Delivery.REJECTED, "requeue": Delivery.RELEASED}
STEADY_PAUSE_S = 0.005
STEADY_COUNT_MIN = 10
STEADY_COUNT_MAX = 3000


class Session(TopologySteps):
    """The steps with messages. A `place` picks one of the deliveries or consumers that exist then."""

    def __init__(self, host, run, steady_counts):
        """`steady_counts` carries the number of steady publishes from Phalanx's session to RabbitMQ's."""
        super().__init__(host, run.name)
        self._surroundings = run.surroundings
        self._steady_counts = steady_counts
        self._numbers = itertools.count()
        self._tags = (f"consumer{number}" for number in itertools.count())
        self._consumers = {}
        self._senders = {}
        self._steady = set()
        #: The open transaction: the numbers of its messages, the queues at that time, and what it settles.
        self._uncommitted = []
        self._targets = set()
        self._staged = []
        #: The keys of its messages to the default exchange that named no queue.
        self._missing = set()

    def publish(self, exchange, key, size=LABEL_BYTES, frame_room=None, tx=False, filter_value=None, **fields):
        """With `frame_room`, the properties leave so many bytes of the announced frame size."""
        if tx and exchange and exchange not in self.exchanges and not self.state.can_close("tx"):
            return SKIPPED
        channel = self._channel("tx") if tx else self.host.channel()
        number = next(self._numbers)
        if filter_value is not None:
            fields["headers"] = fields.get("headers", {}) | {FILTER_VALUE: filter_value}
        frame_bytes = None if frame_room is None else channel.connection.payload_bytes_max - frame_room
        method = Basic.Publish(0, self.named(exchange), self.named(key), mandatory=True)
        channel.send(method, *content(f"{self.run} {number}", size, fields, frame_bytes))
        if tx:
            self._uncommitted.append(number)
            self._targets.update(self.state.queues.values())
            if not exchange and key not in self.state.queues:
                self._missing.add(key)
            return self.round_trip("tx")
        self._note_published(number, exchange, key)
        return {"confirm": channel.reply().NAME, "returns": list(map(describe, channel.take_returns()))}

    def expire(self, **options):
        return self.publish("", "timed", expiration="5", **options)

    def publish_steadily(self, queue, target, size=LABEL_BYTES):
        """Publishes for as long as a disturbance lasts. A consumer of `target` must have room for all."""
        consumers = self.state.consumers_of(self.state.queues.get(target))
        if queue not in self.state.queues or not consumers:
            return SKIPPED
        self.affected.add(target)
        channel = self.host.connection(0).channel()
        channel.call(Confirm.Select())
        count = 0
        while self._goes_on(count):
            count += 1
            self.state.published.append(number := next(self._numbers))
            self._steady.add(number)
            channel.send(Basic.Publish(0, "", self.named(queue)), *content(f"{self.run} {number}", size, {}, None))
            time.sleep(STEADY_PAUSE_S)
            self.host.poll()
        confirms = {}
        while len(confirms) < count:
            reply = channel.reply()
            for tag in range(1 if reply.multiple else reply.delivery_tag, reply.delivery_tag + 1):
                confirms.setdefault(tag, reply.NAME)
        channel.close()
        refused = sorted(tag for tag, name in confirms.items() if name != Basic.Ack.NAME)
        # A stream's reader can be megabytes behind, and a look takes only what the socket holds.
        if self.host.is_original or target in self.state.streams:
            wait_until("all have arrived", lambda: self._event_count() + len(refused) >= count)
        return {"refused": refused}

    def transfer(
        self, exchange, key, size=LABEL_BYTES, padding=0, expired=False, scheduled=False, filter_value=None, **fields
    ):
        """Publishes over AMQP 1.0."""
        address = f"/exchanges/{self.named(exchange)}/{key}" if exchange else f"/queues/{self.named(key)}"
        # A link ends at some time after its queue, so each life of a queue gets another.
        target = address, self.state.queues.get(key)
        sender = self._senders.pop(target, None) or Link(self.host.connection("links"), address)
        if padding:
            fields["properties"] = fields.get("properties", {}) | {"padding": "p" * padding}
        if expired:
            fields["expiry_time"] = PAST_S
        if scheduled:
            fields["annotations"] = {symbol("x-opt-delivery-time"): timestamp(1000 * FUTURE_S)}
        if filter_value is not None:
            fields["annotations"] = fields.get("annotations", {}) | {symbol(FILTER_VALUE): filter_value}
        self._note_published(number := next(self._numbers), exchange, key)
        outcome = sender.send(message_of(f"{self.run} {number}", size, fields))
        if outcome == "ACCEPTED":
            self._senders[target] = sender
        return outcome

    def get(self, reader, queue, no_ack=False):
        if queue in self.state.streams:
            return self.try_apart(Basic.Get(queue=self.named(queue), no_ack=no_ack))
        declared = self.state.queues.get(queue)
        if (declared and declared.refuses_get) or not (self._is_open_to(reader, queue) or self.state.can_close(reader)):
            return SKIPPED
        return self._get(self._channel(reader), queue, None if no_ack else reader)

    def consume(self, reader, queue, prefetch=0, reading=None, **options):
        """The options are those of a `Consumer`. For a stream, `reading` has those of a `Reading`."""
        consumer = self._consumer(next(self._tags), reader, queue, **options)
        is_refused = not self._is_open_to(reader, queue) or self.state.is_exclusion(consumer)
        arguments = {"x-priority": consumer.priority} if consumer.priority else {}
        if consumer.queue.is_stream:
            is_refused = not prefetch or consumer.priority
            arguments |= Reading(**reading or {}).arguments(consumer.queue)
        flags = {"no_ack": consumer.no_ack, "exclusive": consumer.exclusive}
        qos = Basic.Qos(prefetch_count=prefetch)
        consume = Basic.Consume(0, self.named(queue), consumer.tag, arguments=arguments, **flags)
        if consumer.queue.is_stream and consumer.no_ack:
            return self.try_apart(qos, consume)
        if not self.state.can_add(consumer) or (is_refused and not self.state.can_close(reader)):
            return SKIPPED
        self.affected.add(queue)
        channel = self._channel(reader)
        channel.call(qos)
        channel.call(consume)
        self.state.consumers.append(consumer)

    def receive(self, link, queue, credit, priority=0, drain=False, reading=None):
        """Grants credit over AMQP 1.0. Only `credit` and `drain` count if the link is attached already."""
        if link not in self.readers:
            consumer = self._consumer(link, link, queue, priority=priority)
            # RabbitMQ reports exclusive use as an internal error.
            if not self.state.can_add(consumer) or self.state.is_exclusion(consumer):
                return SKIPPED
            properties = {symbol("rabbitmq:priority"): int32(priority)} if priority else None
            listener = partial(self._on_transfer, consumer)
            filters = Reading(**reading or {}).filters(consumer.queue) if consumer.queue.is_stream else None
            address = f"/queues/{self.named(queue)}"
            self.readers[link] = Link(self.host.connection("links"), address, listener, properties, filters)
            self.state.consumers.append(consumer)
        declared = self._consumers[link].queue
        self.affected.add(declared.name)
        # Nothing tells when credit has reached the queue, so none is left where that decides an outcome.
        is_contended = self.state.is_limited(declared) or len(self.state.consumers_of(declared)) > 1
        self.readers[link].grant(credit, drain or (is_contended and not declared.is_stream))
        self.round_trip(link)

    def cancel(self, place=0, redeclare=False):
        """Cancels a consumer, or detaches it. `redeclare` follows at once, as when a worker restarts."""
        if not self.state.consumers:
            return SKIPPED
        consumer = self.state.consumers[place % len(self.state.consumers)]
        if not self.state.can_cancel(consumer):
            return SKIPPED
        if consumer.reader in LINKS:
            return self.close(consumer.reader, detach=True)
        self.affect([consumer])
        self.readers[consumer.reader].call(Basic.Cancel(consumer.tag))
        self.state.end_consumer(consumer)
        if redeclare:
            old = consumer.queue
            self.declare(Declared(old.name, old.arguments, old.auto_delete, old.owner), CONNECTIONS[consumer.reader])

    def settle(self, how, place=0, multiple=False, modified=None):
        """On a link, `modified` chooses that outcome, and has the options of `_dispose`."""
        unsettled = sorted((one for one in self.state.held if not one.staged), key=lambda one: one.source)
        if not unsettled:
            return SKIPPED
        chosen = [last := unsettled[place % len(unsettled)]]
        reader = last.reader
        if multiple and reader not in LINKS:
            chosen = [held for held in self.state.held_by(reader) if not held.staged]
            if all(held.queue is last.queue and held.source == last.source for held in chosen):
                chosen = chosen[: chosen.index(last) + 1]
        if not self.state.can_settle(chosen, how):
            return SKIPPED
        self.affect(chosen)
        if reader == "tx":
            self._staged += chosen
            for held in chosen:
                held.staged = how
        else:
            self.state.let_go(chosen, how, is_outcome=reader in LINKS)
        handle = chosen[-1].handle
        if reader in LINKS:
            self._dispose(handle, how, modified is not None and how != "ack", **modified or {})
        elif how == "ack":
            self.readers[reader].send(Basic.Ack(handle, multiple))
        else:
            self.readers[reader].send(Basic.Nack(handle, multiple, requeue=how == "requeue"))
        self.round_trip(reader)

    def recover(self, reader):
        held = self.state.held_by(reader)
        if not held or reader == "tx" or not self.state.can_settle(held, "requeue"):
            return SKIPPED
        self.affect(held)
        self.state.let_go(held, "requeue")
        self.readers[reader].call(Basic.Recover(requeue=True))
        self.round_trip(reader)

    def commit(self):
        channel = self._channel("tx")
        # RabbitMQ may close the connection if a message was routed to a queue that has ended since.
        has_lost_target = not self._targets.issubset(self.state.queues.values())
        # Only Phalanx delivers to a queue that was declared since.
        has_new_target = not self._missing.isdisjoint(self.state.queues)
        if has_lost_target or has_new_target or not self.state.can_commit(self._staged, len(self._uncommitted)):
            return self.rollback()
        self.affected.update(self.state.queues)
        self.state.published += self._uncommitted
        for held in self._staged:
            self.state.let_go([held], held.staged)
        self._end_transaction()
        channel.call(Tx.Commit())
        self.round_trip("tx")
        return list(map(describe, channel.take_returns()))

    def rollback(self):
        self._end_transaction()
        self._channel("tx").call(Tx.Rollback())

    def close(self, reader, detach=False, by_error=False):
        """Closes a channel, or ends the session of a link."""
        if reader not in self.readers or not self.state.can_close(reader):
            return SKIPPED
        closing = self.readers[reader]
        self.forget(reader)
        self.checks_held = by_error or reader in LINKS
        if detach:
            closing.detach()
        elif by_error and reader not in LINKS:
            closing.call(Queue.Declare(queue="missing", passive=True))
        else:
            closing.close()

    def disconnect(self, connection):
        readers = [reader for reader in self.readers if CONNECTIONS.get(reader) == connection]
        if not self.state.can_close(*readers):
            return SKIPPED
        for reader in readers:
            self.forget(reader)
        for queue in self.state.queues.values():
            queue.is_abandoned |= queue.owner == connection
        self.affected.update(self.state.queues)
        self.checks_held = True
        if connection in self.host.connections:
            self.host.connections.pop(connection).close()

    def avoid_races(self):
        """Leaves the clients only what has one right outcome if they all lose their connections at once."""
        if self.state.can_close(*self.readers):
            return
        self.affected.update(self.state.queues)
        self.rollback()
        for queue in sorted(self.state.queues.keys() - self.state.streams):
            self.purge(queue) if self._is_open_to("last", queue) else None
        # From the lowest priority up, so that no other consumer takes over.
        for consumer in sorted(self.state.consumers[::-1], key=lambda one: one.priority):
            if consumer.reader not in LINKS:
                self.cancel(self.state.consumers.index(consumer))
        for _ in list(self.state.held):
            self.settle("ack")

    def reconnect(self):
        """Follows a crash, which must have the same effects as if the clients had closed their connections."""
        if not self.state.can_close(*self.readers):
            raise Inconclusive("the clients' connections could end in several orders")
        for reader in list(self.readers):
            self.forget(reader)
        for queue in self.state.queues.values():
            queue.is_abandoned |= queue.owner is not None
        self.affected.update(self.state.queues)
        self.checks_held = True
        self._senders.clear()
        self.host.reconnect()

    def drain(self):
        """Takes all that is ready, and reads each stream. Only what the clients hold may be left."""
        self.affected.update(self.state.queues)
        self.checks_held = True
        messages = []
        for name, queue in sorted(self.state.queues.items()):
            if queue.is_stream:
                self.consume("last", name, PREFETCH_MAX, {"start": "first"})
            elif queue.refuses_get:
                self.consume("last", name, no_ack=True)
            else:
                messages += iter(partial(self._get, self.host.channel(queue.owner or 0), name, None), None)
        return messages

    def dead_letters(self):
        if self.host.is_original:
            self.host.await_dead_letters()
        return Eventually(self._dead_letters_by_way)

    def clean_up(self):
        """The queues go first, so that returning deliveries make no more dead letters."""
        for name, queue in self.state.queues.items():
            # After a difference, an exclusive queue may have outlasted its owner.
            with suppress(Refused):
                self.delete(name, queue.owner or 0)
        for name in self.readers.keys() - LINKS:
            self.readers[name].close()
        if links := self.host.connections.pop("links", None):
            links.close()
        for name in list(self.exchanges):
            self.delete_exchange(name)
        for path in self.policies:
            self.host.broker.api("DELETE", path)

    def _channel(self, reader):
        if reader not in self.readers:
            self.readers[reader] = self.host.connection(CONNECTIONS[reader]).channel(self._on_method)
            if reader == "tx":
                self._end_transaction()
                self.readers[reader].call(Tx.Select())
        return self.readers[reader]

    def _consumer(self, tag, reader, queue, **options):
        declared = self.state.queues.get(queue) or Declared(queue, {}, False, None)
        self._consumers[tag] = Consumer(tag, reader, declared, **options)
        return self._consumers[tag]

    def _is_open_to(self, reader, queue):
        return queue in self.state.queues and self.state.queues[queue].owner in (None, CONNECTIONS[reader])

    def _note_published(self, number, exchange, key):
        self.state.published.append(number)
        self.affect(consumer for consumer in self.state.consumers if exchange or consumer.queue.name == key)

    def _goes_on(self, count):
        if self.host.is_original:
            return count < self._steady_counts[-1]
        if count < STEADY_COUNT_MIN or (count < STEADY_COUNT_MAX and self._surroundings.is_disturbed()):
            return True
        self._steady_counts.append(count)
        return False

    def _event_count(self):
        self.host.poll()
        return sum(map(len, self.events.values()))

    def _end_transaction(self):
        for held in self._staged:
            held.staged = None
        self._staged = []
        self._uncommitted = []
        self._targets = set()
        self._missing = set()

    def _get(self, channel, queue, holder):
        reply = channel.call(Basic.Get(queue=self.named(queue), no_ack=not holder))
        if isinstance(reply, Basic.GetEmpty):
            return None
        message = self._describe(reply)
        self.state.take(message, holder and reply.delivery_tag, holder, self.state.queues[queue])
        return message | {"left": reply.message_count}

    def _describe(self, method):
        message = describe(method)
        if message["number"] in self.state.released and "x-acquired-count" in message["headers"]:
            message["headers"]["x-delivery-count"] = message["headers"].pop("x-acquired-count")
        return message

    def _dispose(self, delivery, how, is_modified, failed=False, annotation_bytes=0):
        self.checks_held = True
        if is_modified:
            delivery.local.failed = failed
            delivery.local.undeliverable = how == "reject"
            if annotation_bytes:
                delivery.local.annotations = {symbol("x-opt-note"): "n" * annotation_bytes}
        delivery.update(Delivery.MODIFIED if is_modified else OUTCOMES[how])
        delivery.settle()

    def _on_method(self, method):
        consumer = self._consumers[method.consumer_tag]
        if isinstance(method, Basic.Deliver):
            self._take(consumer, None if consumer.no_ack else method.delivery_tag, self._describe(method))
            return
        self.events.setdefault(consumer.tag, []).append("cancelled")
        if consumer in self.state.consumers:
            self.state.end_consumer(consumer)

    def _on_transfer(self, consumer, delivery, message):
        described = describe_transfer(message, consumer.queue.is_quorum)
        if described["number"] in self.state.counted_differently:
            described.pop("delivery_count", None)
        self._take(consumer, delivery, described)

    def _take(self, consumer, handle, message):
        # The end of a reader can make dead letters, which it may or may not still get from a stream.
        if consumer.queue.is_stream and consumer.reader not in self.readers:
            return
        # A report has room for the numbers of steady traffic, but not for its messages.
        is_brief = message["number"] in self._steady and not message.get("redelivered")
        self.events.setdefault(consumer.tag, []).append(message["number"] if is_brief else message)
        self.state.take(message, handle, consumer.reader, consumer.queue, consumer)

    def _dead_letters_by_way(self):
        """Their order is promised only among those that have taken the same way."""

        def way(message):
            return [(death["queue"], death["reason"]) for death in message["headers"]["x-death"]]

        self.host.poll()
        return sorted(self.host.dead_letters.get(self.run, []), key=way)
