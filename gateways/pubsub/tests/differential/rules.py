"""Which programs have only one right outcome. The generator and the shrinker both keep to them."""

from dataclasses import dataclass

from phalanx_harness.differential import InvalidProgram

#: The dead-letter topic, and its subscription.
DEAD = "dead"
#: A key's batch must fit one response, because a server may cut a larger one anywhere.
ORDERED_COUNT_MAX = 900


def require(condition):
    if not condition:
        raise InvalidProgram


@dataclass
class Subscription:
    #: Stands for one life of a topic.
    topic: object
    #: How many messages were published before it was created.
    missed_count: int
    ordered: bool = False
    exactly_once: bool = False
    retain: bool = False
    attempts: int = 0
    filter: str = ""
    is_streaming: bool = False
    is_changed: bool = False
    has_skipped: bool = False


class Rules:
    """Has a method for each step. One that raises `InvalidProgram` has changed nothing."""

    def __init__(self):
        self.topics = {}
        self.subscriptions = {}
        #: The subscription that each snapshot was taken of.
        self.snapshots = {}
        self.times = ["start", "end"]
        self._published_count = 0

    def create_topic(self, name):
        require(name not in self.topics)
        self.topics[name] = object()

    def delete_topic(self, name):
        require(self.topics.pop(name, None))

    def subscribe(self, name, topic, **settings):
        require(name not in self.subscriptions and topic in self.topics)
        subscription = Subscription(self.topics[topic], self._published_count, **settings)
        require(not subscription.ordered or self._published_count <= ORDERED_COUNT_MAX)
        self._check_policy(subscription, subscription.attempts)
        self.subscriptions[name] = subscription

    def unsubscribe(self, name):
        require(self.subscriptions.pop(name, None))

    def set_attempts(self, name, attempts):
        subscription = self._idle(name)
        require(not subscription.is_changed and bool(attempts) != bool(subscription.attempts))
        self._check_policy(subscription, attempts)
        subscription.attempts = attempts
        subscription.is_changed = True

    def publish(self, _topic, count=1, **_):
        is_ordered = any(each.ordered for each in self.subscriptions.values())
        require(not is_ordered or self._published_count + count <= ORDERED_COUNT_MAX)
        self._published_count += count

    def listen(self, name, **_):
        self._idle(name).is_streaming = True

    def pull(self, name):
        self._get(name)

    def settle(self, name, _pattern, stale=False, **_):
        subscription = self._get(name)
        # Without exactly-once delivery, a late ack "may succeed" (the proto's `Acknowledge`).
        require(subscription.exactly_once or not stale)
        self._check_policy(subscription, subscription.attempts)

    def fail(self, name, _times):
        self.settle(name, "n")

    def acknowledge_elsewhere(self, name, other):
        require(self._get(name) is not self._get(other))

    def mark(self):
        require("mark" not in self.times)
        self.times.append("mark")

    def snapshot(self, name, snapshot):
        subscription = self._get(name)
        require(snapshot not in self.snapshots and subscription.topic in self.topics.values())
        # The emulator's snapshot would have messages that the filter leaves out.
        require(not subscription.filter)
        self.snapshots[snapshot] = subscription

    def seek(self, name, target):
        subscription = self._idle(name)
        require(subscription.topic in self.topics.values())
        if target not in self.times:
            source = self.snapshots.get(target)
            require(source and source.topic is subscription.topic)
            # The emulator copies only acks, so it is wrong about a message that only one of the two has got.
            require(subscription.missed_count == source.missed_count)
        # The emulator deletes what a seek passes over. The proto's `SeekRequest` only marks it acknowledged.
        require(not (subscription.retain and subscription.has_skipped and target in ("start", "mark")))
        subscription.has_skipped |= target != "start"

    def drain(self, name, **_):
        self._get(name)

    def empty_streams(self):
        pass

    def reconnect(self):
        pass

    def _get(self, name):
        require(name in self.subscriptions)
        return self.subscriptions[name]

    def _idle(self, name):
        """A change would race with the deliveries of a stream."""
        require(not self._get(name).is_streaming)
        return self._get(name)

    def _check_policy(self, subscription, attempts):
        # Google does not say whether a message that returns with an earlier one of its key loses an attempt.
        require(not attempts or (DEAD in self.topics and DEAD in self.subscriptions and not subscription.ordered))
