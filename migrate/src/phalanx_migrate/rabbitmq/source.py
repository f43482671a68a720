"""Reads a RabbitMQ queue. Each batch has its own consumer, so only journaled messages are prefetched."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from typing import Any

import pika

from ..model import MigrationError
from ..output import explain
from ..queues.outbox import TAKE_COUNT_MAX
from ..queues.source import SAMPLE_BYTES, Backlog, Delivery
from .broker import Broker
from .message import QueueTraits, to_delivery

#: A batch ends early if nothing arrives for this long, for example because the messages have expired.
SILENCE_S_MAX = 10
#: A quorum queue whose leader is slow may be reported as empty, so a slow response is retried.
SLOW_COUNT_S = 0.2
COUNT_ATTEMPTS_MAX = 5
#: How many uncommitted acks or requeues a channel of RabbitMQ passes on to a quorum queue: the default of
#: `quorum_commands_soft_limit`. It holds further ones back, sends them later in any order, and discards them
#: if it is closed first.
QUORUM_COMMAND_COUNT_MAX = 32
#: Each removal is one command, and nothing waits for its commit before the next batch is taken. With this
#: many messages in each removal, even the largest batch stays within the limit.
QUORUM_REMOVAL_COUNT_MIN = math.ceil(TAKE_COUNT_MAX / QUORUM_COMMAND_COUNT_MAX)


class RabbitQueue:
    patience_s = 3.0

    def __init__(self, broker: Broker, traits: QueueTraits) -> None:
        self._broker = broker
        self._traits = traits
        self.removal_count_min = QUORUM_REMOVAL_COUNT_MIN if traits.is_quorum else 1
        #: Open only while it holds messages: a connection has few channels.
        self._channel: Any = None
        self._consumer_tag = ""
        self._held: set[int] = set()

    def backlog(self) -> Backlog:
        for _ in range(COUNT_ATTEMPTS_MAX if self._traits.is_quorum else 1):
            asked_s = time.monotonic()
            counts = self._broker.declare(self._traits.vhost, self._traits.name)
            if counts is None:
                return Backlog(0)
            if counts.message_count or time.monotonic() - asked_s < SLOW_COUNT_S:
                break
        # A quorum queue counts a cancelled consumer as long as it holds messages.
        return Backlog(counts.message_count, consumers=0 if self._held else counts.consumer_count)

    def take(self, count_max: int, backlog: Backlog) -> list[Delivery]:
        count = min(count_max, backlog.ready)
        if not count:
            return []
        if self._channel is None:
            self._channel = self._broker.channel(self._traits.vhost).connection.channel()
            # The acks of a transaction reach a quorum queue as one command.
            self._channel.tx_select()
        try:
            # Cancelling the last consumer would delete an auto-delete queue with its messages.
            received = self._get(count) if self._traits.is_auto_delete else self._consume(count)
        except pika.exceptions.ChannelClosedByBroker as error:
            if error.reply_code == 403:
                raise MigrationError(error.reply_text) from None
            raise
        self._held.update(method.delivery_tag for method, _, _ in received)
        return [to_delivery(self._traits, method, raw.encoded, body) for method, raw, body in received]

    def sample(self, count_max: int) -> list[Delivery]:
        # With basic.get, no consumer is registered: an auto-delete queue survives, and a single active
        # consumer keeps its place. But each such message is requeued by a command of its own.
        count_per_channel = count_max
        if self._traits.is_quorum:
            count_per_channel = QUORUM_COMMAND_COUNT_MAX
            # A slow leader may report an empty queue, so one channel is filled in any case.
            count_max = min(count_max, max(self.backlog().ready, count_per_channel))
        # All are opened first, so that a limit on channels costs no message a delivery.
        channels = self._open_channels(math.ceil(count_max / count_per_channel))
        deliveries: list[Delivery] = []
        size = 0
        try:
            while len(deliveries) < count_max and size < SAMPLE_BYTES:
                channel = channels[len(deliveries) // count_per_channel]
                method, raw, body = channel.basic_get(self._traits.name)
                if method is None:
                    break
                deliveries.append(to_delivery(self._traits, method, raw.encoded, body))
                size += len(body)
        finally:
            for channel in channels:
                if channel.is_open:
                    # Closing alone would requeue them too, but possibly after those of the next channel.
                    channel.basic_nack(delivery_tag=0, multiple=True, requeue=True)
                    channel.close()
        return deliveries

    def remove(self, receipts: Sequence[str]) -> None:
        # Cancel first, or the acks would make room for more deliveries.
        self._cancel()
        tags = sorted(map(int, receipts))
        self._held.difference_update(tags)
        for tag in tags if self._held else tags[-1:]:
            self._channel.basic_ack(tag, multiple=not self._held)
        self._channel.tx_commit()
        # The commit is confirmed by the channel alone, but this call is answered by the queue.
        self._channel.queue_declare(self._traits.name, passive=True)
        if not self._held:
            self.release()

    def release(self) -> None:
        channel, self._channel = self._channel, None
        self._consumer_tag = ""
        self._held.clear()
        if channel is not None and channel.is_open:
            channel.close()

    def _open_channels(self, count: int) -> list[Any]:
        connection = self._broker.channel(self._traits.vhost).connection
        channels: list[Any] = []
        try:
            while len(channels) < count:
                channels.append(connection.channel())
        except (pika.exceptions.NoFreeChannels, pika.exceptions.ConnectionClosedByBroker) as error:
            # The first error stands for `channel_max`, and the second for the limit of a user or a node.
            if connection.is_open:
                for channel in channels:
                    channel.close()
            raise MigrationError(
                f"RabbitMQ allowed only {len(channels)} of {count} channels ({explain(error)}). "
                f"A quorum queue needs one for every {QUORUM_COMMAND_COUNT_MAX} messages: "
                "use a smaller --sample or fewer --workers"
            ) from None
        return channels

    def _get(self, count: int) -> list[Any]:
        received: list[Any] = []
        while len(received) < count and (delivery := self._channel.basic_get(self._traits.name))[0]:
            received.append(delivery)
        return received

    def _consume(self, count: int) -> list[Any]:
        received: list[Any] = []
        self._cancel()
        self._channel.basic_qos(prefetch_count=count)
        self._consumer_tag = self._channel.basic_consume(
            self._traits.name, lambda _, *one: received.append(one)
        )
        heard_s = time.monotonic()
        while len(received) < count and time.monotonic() - heard_s < SILENCE_S_MAX:
            before = len(received)
            self._channel.connection.process_data_events(time_limit=1)
            heard_s = time.monotonic() if len(received) > before else heard_s
        # After a full batch the consumer stays: if this machine dies, it makes the next run wait its turn.
        if len(received) < count:
            self._cancel()
        return received

    def _cancel(self) -> None:
        if self._consumer_tag:
            self._channel.basic_cancel(self._consumer_tag)
            self._consumer_tag = ""
