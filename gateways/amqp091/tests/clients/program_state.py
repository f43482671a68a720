"""What the clients of one program hold, and which steps therefore have more than one right outcome.

A session skips such a step. Both sides skip the same ones, because their outcomes so far were equal.
"""

from dataclasses import dataclass, field
from typing import Any

from proton import Delivery

SETTLEMENTS = "ack", "reject", "requeue"


@dataclass(eq=False)
class Declared:
    """One life of a queue. Deliveries can outlast it."""

    name: str
    arguments: dict
    auto_delete: bool
    #: The connection of an exclusive queue.
    owner: int | None
    #: Whether it has lost its owner, or as an auto-delete queue its last consumer.
    is_abandoned: bool = False
    #: The positions of the messages that were requeued, and have not come again.
    returned: set = field(default_factory=set)
    #: How many messages a stream had after the last step.
    length: int = 0

    @property
    def is_stream(self):
        return self.arguments.get("x-queue-type") == "stream"

    @property
    def is_quorum(self):
        return self.arguments.get("x-queue-type") == "quorum"

    @property
    def is_single_active(self):
        return "x-single-active-consumer" in self.arguments

    @property
    def refuses_get(self):
        return self.is_quorum and self.is_single_active

    @property
    def has_priorities(self):
        return self.is_quorum or "x-max-priority" in self.arguments


@dataclass(eq=False)
class Consumer:
    tag: str
    #: The name of its channel or link.
    reader: str
    queue: Declared
    priority: int = 0
    exclusive: bool = False
    no_ack: bool = False


@dataclass(eq=False)
class Held:
    #: The delivery tag, or Proton's delivery.
    handle: Any
    reader: str
    queue: Declared
    consumer: Consumer | None
    position: int
    priority: int | None
    #: How the open transaction settles it.
    staged: str | None = None

    @property
    def source(self):
        """Deliveries from different sources arrive in any order. Each consumer of a stream is one."""
        return self.reader, self.queue.name, self.consumer.tag if self.queue.is_stream else ""


class State:
    def __init__(self):
        self.queues = {}
        self.consumers = []
        self.held = []
        #: The numbers of the messages, in the order in which they were published or committed.
        self.published = []
        #: The numbers of the messages whose `delivery-count` may differ, as the table of differences says.
        self.counted_differently = set()
        #: Those that a link has returned. Over 0-9-1, Phalanx counts that in another header.
        self.released = set()
        self.has_limiting_policy = False

    @property
    def streams(self):
        return {name for name, queue in self.queues.items() if queue.is_stream}

    def consumers_of(self, queue):
        return [consumer for consumer in self.consumers if consumer.queue is queue]

    def held_by(self, *readers):
        return [held for held in self.held if held.reader in readers]

    def take(self, message, handle, reader, queue, consumer=None):
        """`handle` is `None` for a delivery that needs no ack."""
        position = self.published.index(message["number"])
        queue.returned.discard(position)
        if handle is not None:
            self.held.append(Held(handle, reader, queue, consumer, position, message["priority"]))

    def let_go(self, deliveries, how, is_outcome=False):
        """`is_outcome`: a link has settled them."""
        for held in deliveries:
            self.held.remove(held)
            if held.queue.is_stream:
                continue
            if how == "reject" or (how == "requeue" and not is_outcome):
                self.counted_differently.add(self.published[held.position])
            if how == "requeue" and isinstance(held.handle, Delivery):
                self.released.add(self.published[held.position])
            if how == "requeue":
                held.queue.returned.add(held.position)

    def end_consumer(self, consumer):
        self.consumers.remove(consumer)
        if consumer.queue.auto_delete and not self.consumers_of(consumer.queue):
            consumer.queue.is_abandoned = True

    def end_reader(self, reader):
        self.let_go(self.held_by(reader), "requeue")
        for consumer in [consumer for consumer in self.consumers if consumer.reader == reader]:
            self.end_consumer(consumer)

    def is_limited(self, queue):
        return self.has_limiting_policy or any("max-length" in name for name in queue.arguments)

    def has_other_holder(self, queue):
        """Whether a `basic.get` or a cancelled consumer holds one of its messages."""
        return any(held.queue is queue and held.consumer not in self.consumers for held in self.held)

    def is_exclusion(self, new):
        others = [] if new.queue.is_stream else self.consumers_of(new.queue)
        return any(new.exclusive or other.exclusive for other in others)

    def can_add(self, new):
        """It is not promised which of two equal consumers gets a message, or gets room from one ack first."""
        if new.queue.is_stream:
            return True
        others = self.consumers_of(new.queue)
        # Only RabbitMQ refuses this.
        if new.queue.is_single_active and new.exclusive:
            return False
        # Of equal consumers on standby, a quorum queue of RabbitMQ does not always pick the oldest.
        has_tie = len({consumer.priority for consumer in [new, *others]}) <= len(others)
        if new.queue.is_quorum and len(others) > 1 and has_tie:
            return False
        # A classic one picks the highest priority on standby, which RabbitMQ does not promise.
        passes_standby = any(new.priority > other.priority for other in others[1:])
        if new.queue.is_single_active and not new.queue.is_quorum and passes_standby:
            return False
        if new.queue.is_single_active or self.is_exclusion(new):
            return all(other.reader != new.reader for other in others)
        return all(other.reader != new.reader and other.priority != new.priority for other in others)

    def can_settle(self, deliveries, how, closing=()):
        # RabbitMQ applies the settlement of a deleted queue's delivery to one of a new queue with that name.
        stale = {(one.reader, one.queue.name) for one in deliveries if one.queue not in self.queues.values()}
        live = {(one.reader, one.queue.name) for one in self.held if one.queue in self.queues.values()}
        if how == "reject":
            # It may also cancel the channel's consumer of the new queue.
            live |= {(one.reader, one.queue.name) for one in self.consumers}
        if stale & live and not closing:
            return False
        for queue in self.queues.values():
            own = [held for held in deliveries if held.queue is queue]
            if how == "ack" or not own or queue.is_stream:
                continue
            positions = [held.position for held in own]
            # Elsewhere RabbitMQ orders them by their return, their priority or their consumer.
            consumers = {held.consumer for held in own}
            is_one_step = how == "requeue" and not queue.is_quorum and len(consumers) == 1 and None not in consumers
            is_mixed = len(consumers) > 1 or len({held.priority for held in own}) > 1
            if (is_mixed or positions != sorted(positions)) and not is_one_step:
                return False
            if how != "requeue":
                continue
            # A quorum queue of RabbitMQ puts them behind those that have returned before.
            if queue.is_quorum and positions[0] < max(queue.returned, default=0):
                return False
            # A full classic queue of RabbitMQ drops what returns to it, although a consumer could take that.
            is_consumed = any(consumer.reader not in closing for consumer in self.consumers_of(queue))
            # A queue that ends with its client may or may not overflow before that.
            may_end = closing and (queue.auto_delete or queue.owner is not None)
            if not queue.is_quorum and self.is_limited(queue) and (is_consumed or may_end):
                return False
        return True

    def can_cancel(self, consumer):
        """RabbitMQ keeps the active consumer paused, although the one that was to take over has left."""
        queue = consumer.queue
        holders = {held.consumer for held in self.held} & set(self.consumers_of(queue))
        outranks_holder = any(holder.priority < consumer.priority for holder in holders)
        return not (queue.is_quorum and queue.is_single_active and outranks_holder)

    def can_close(self, *readers):
        """The channels of a connection end in any order, so one could get what another has returned."""
        uses = {(use.queue, use.reader) for use in self.held + self.consumers if use.reader in readers}
        uses = {(queue, reader) for queue, reader in uses if not queue.is_stream}
        is_shared = len(uses) > len({queue for queue, _ in uses})
        can_cancel = all(self.can_cancel(consumer) for consumer in self.consumers if consumer.reader in readers)
        return can_cancel and not is_shared and self.can_settle(self.held_by(*readers), "requeue", readers)

    def can_commit(self, staged, publish_count):
        """RabbitMQ delivers between the steps of a commit, and Phalanx after all of them."""
        for queue in self.queues.values():
            ways = [held.staged for held in staged if held.queue is queue]
            # In a quorum queue of RabbitMQ a requeue can overtake the publishes, which changes what overflows.
            if queue.is_quorum and self.is_limited(queue) and publish_count and "requeue" in ways:
                return False
            consumer_count = len(self.consumers_of(queue))
            has_choice = consumer_count > 1 or queue.has_priorities or self.is_limited(queue) or "requeue" in ways
            if consumer_count and has_choice and len(ways) + publish_count > 1 and not queue.is_stream:
                return False
        return all(self.can_settle([one for one in staged if one.staged == how], how) for how in SETTLEMENTS)
