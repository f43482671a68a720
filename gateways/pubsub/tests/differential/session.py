"""The steps of a program, on either server."""

import itertools
import time
import zlib

import api
import grpc
from rules import DEAD
from subscriber import CLOCK_MARGIN_S, number

#: A seek to the start or the end goes so far from now.
FAR_S = 600
#: The attribute of a dead letter whose value is a time.
SOURCE_TIME = "CloudPubSubDeadLetterSourceTopicPublishTime"


class Session:
    def __init__(self, channel, new_subscriber, prefix):
        self._channel = channel
        self._new_subscriber = new_subscriber
        self._prefix = prefix
        self._topics = set()
        self._snapshots = set()
        self._subscribers = {}
        self._numbers = itertools.count(1)
        self._times = {"start": time.time() - FAR_S, "end": time.time() + FAR_S}

    def close(self):
        for name in self._snapshots:
            api.call(self._channel, "DeleteSnapshot", snapshot=self._path("snapshots", name))
        for name in list(self._subscribers):
            self.unsubscribe(name)
        for name in list(self._topics):
            self.delete_topic(name)

    def create_topic(self, name):
        api.call(self._channel, "CreateTopic", name=self._path("topics", name))
        self._topics.add(name)

    def delete_topic(self, name):
        api.call(self._channel, "DeleteTopic", topic=self._path("topics", name))
        self._topics.remove(name)

    def subscribe(self, name, topic, ordered=False, exactly_once=False, retain=False, attempts=0, filter=""):
        fields = {
            "topic": self._path("topics", topic),
            "ack_deadline_seconds": api.ACK_DEADLINE_S,
            "enable_message_ordering": ordered,
            "enable_exactly_once_delivery": exactly_once,
            "retain_acked_messages": retain,
            "dead_letter_policy": self._policy(attempts),
            "filter": filter,
        }
        self._subscribers[name] = self._new_subscriber(self._channel, self._path("subscriptions", name), fields)

    def unsubscribe(self, name):
        self._subscribers.pop(name).delete()

    def set_attempts(self, name, attempts):
        """Adds a dead-letter policy, or removes it with 0."""
        subscriber = self._subscribers[name]
        if attempts:
            # Google does not say whether a delivery that is under way counts.
            self.settle(name, "n")
        change = {"dead_letter_policy": self._policy(attempts)}
        subscription = {"name": subscriber.path} | change
        api.call(self._channel, "UpdateSubscription", subscription=subscription, update_mask={"paths": list(change)})
        subscriber.fields |= change

    def publish(self, topic, count=1, key="", colour=None, size=1):
        attributes = {"colour": colour} if colour else {}
        messages = [
            {"data": bytes([each % 256]) * size, "ordering_key": key, "attributes": attributes | {"number": str(each)}}
            for each in itertools.islice(self._numbers, count)
        ]
        return self._code("Publish", topic=self._path("topics", topic), messages=messages)

    def listen(self, name, limit=0):
        """From now on, the subscription's messages come through a stream."""
        outcome = self.settle(name, "a")
        self._subscribers[name].listen(limit)
        return outcome

    def pull(self, name):
        """Takes all that can be delivered, and holds it."""
        subscriber = self._subscribers[name]
        received = []
        subscriber.take(api.MESSAGES_MAX, received.extend)
        subscriber.held = sorted(subscriber.held + received, key=number)
        return self._describe(subscriber, received)

    def settle(self, name, pattern, ack_first=False, expire=False, stale=False):
        """Repeats `pattern` over the held messages: `a` acks, `n` nacks, `e` extends, and `k` keeps.

        With `expire`, a deadline stands in for the nack. With `stale`, the ack has ended ack ids too.
        """
        subscriber = self._subscribers[name]
        outcome = {"streamed": self.pull(name)} if subscriber.is_streaming else {}
        actions = list(zip(subscriber.held, itertools.cycle(pattern)))
        # When a key's messages return is defined only once its whole batch is settled.
        failed_keys = {subscriber.key(each) for each, action in actions if action == "n"} - {""}
        ids = {action: [] for action in "anek"}
        for each, action in actions:
            ids["a" if action != "n" and subscriber.key(each) in failed_keys else action].append(each.ack_id)
        subscriber.set_deadline(ids["e"], api.ACK_DEADLINE_S)
        if not ack_first:
            self._give_back(subscriber, ids["n"], expire)
        acks = ids["a"] + (subscriber.stale if stale else [])
        failures = subscriber.acknowledge(acks)
        if ack_first:
            self._give_back(subscriber, ids["n"], expire)
        outcome["acks"] = [failures.get(ack_id, "confirmed") for ack_id in acks]
        ended = set(ids["n"]) | (set(acks) - set(failures))
        subscriber.held = [
            each for each in subscriber.held if each.ack_id not in ended and subscriber.key(each) not in failed_keys
        ]
        if ids["n"] and subscriber.fields["dead_letter_policy"]:
            # The emulator forwards at the next pull, and Phalanx at once. No step may come between.
            outcome |= {"again": self.pull(name), "dead": self.drain(DEAD)}
        return outcome

    def fail(self, name, times):
        """Pulls and nacks everything, so many times."""
        return [{"pulled": self.pull(name)} | self.settle(name, "n") for _ in range(times)]

    def acknowledge_elsewhere(self, name, other):
        """Sends the ack id of a held message to another subscription."""
        if ack_ids := [each.ack_id for each in self._subscribers[name].held[:1]]:
            return self._code("Acknowledge", subscription=self._subscribers[other].path, ack_ids=ack_ids)
        return None

    def mark(self):
        time.sleep(CLOCK_MARGIN_S)
        self._times["mark"] = time.time()
        time.sleep(CLOCK_MARGIN_S)

    def snapshot(self, name, snapshot):
        self._subscribers[name].call("CreateSnapshot", name=self._path("snapshots", snapshot))
        self._snapshots.add(snapshot)

    def seek(self, name, target):
        if target in self._times:
            seconds, fraction = divmod(self._times[target], 1)
            self._subscribers[name].seek(time={"seconds": int(seconds), "nanos": int(fraction * 1e9)})
        else:
            self._subscribers[name].seek(snapshot=self._path("snapshots", target))

    def drain(self, name, batch=api.MESSAGES_MAX):
        """Acknowledges all that is held or can be delivered."""
        subscriber = self._subscribers[name]
        outcome = self.settle(name, "a")
        received = []
        failures = []

        def handle(messages):
            received.extend(messages)
            failures.extend(subscriber.acknowledge([each.ack_id for each in messages]).values())

        subscriber.take(batch, handle)
        return outcome | {"rest": self._describe(subscriber, received), "failures": failures}

    def empty_streams(self):
        return {name: self.pull(name) for name, subscriber in self._subscribers.items() if subscriber.is_streaming}

    def reconnect(self):
        """Follows a crash. Leases and ack ids outlast it, and streams reopen by themselves."""
        api.await_connection(self._channel)

    def _give_back(self, subscriber, ack_ids, expire):
        if ack_ids:
            subscriber.give_back(ack_ids, expire)
            subscriber.stale = ack_ids

    def _describe(self, subscriber, received):
        """Keeps the order within each key, which is the only one that Pub/Sub promises."""
        received = sorted(
            received, key=lambda each: (subscriber.key(each), 0 if subscriber.key(each) else number(each))
        )
        return [
            {"number": number(each), "attempt": each.delivery_attempt, "content": self._content(each.message)}
            for each in received
        ]

    def _content(self, message):
        attributes = [name if name == SOURCE_TIME else f"{name}={value}" for name, value in message.attributes.items()]
        return " ".join([message.ordering_key, f"{zlib.crc32(message.data):x}", *sorted(attributes)])

    def _code(self, method, **fields):
        try:
            api.call(self._channel, method, **fields)
        except grpc.RpcError as error:
            if error.code().name not in ("NOT_FOUND", "INVALID_ARGUMENT"):
                raise
            return error.code().name
        return "OK"

    def _policy(self, attempts):
        topic = self._path("topics", DEAD)
        return {"dead_letter_topic": topic, "max_delivery_attempts": attempts} if attempts else None

    def _path(self, kind, name):
        return f"projects/default/{kind}/{self._prefix}-{name}"
