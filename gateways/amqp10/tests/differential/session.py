"""The steps of a program, on either server. A client is a connection with a client id and one session."""

import itertools
import time
from contextlib import suppress
from urllib.parse import urlencode

from jvm import Refusal
from phalanx_harness import wait_until
from phalanx_harness.differential import Inconclusive
from rules import is_durable, is_shared, is_temporary, is_topic

#: The last two are Qpid's own.
MODES = {"transacted": 0, "auto": 1, "client": 2, "dups_ok": 3, "presettled": 100, "individual": 101}
#: A short time is over before the next step that receives. A long one outlasts the program.
TIMES_MS = {None: 0, "short": 150, "long": 3_600_000}
#: Phalanx's clock may differ from the machine's by 100 ms.
CLOCK_MARGIN_MS = 150
CALL_TIMEOUT_MS = 60_000
DRAIN_TIMEOUT_MS = 20_000
BROWSES_MAX = 20
#: The client ids of a dead node are free within 12 s, and its messages return after at least 10 s.
CRASH_PATIENCE_MS = 30_000


class Session:
    """`counts` carries from Artemis to the run on Phalanx how many messages each step got, and which were repeated."""

    def __init__(self, driver, address, prefix, counts):
        self._call = driver.call
        self._address = address
        self._prefix = prefix
        self._counts = counts
        self._clients = set()
        #: The client of each open consumer.
        self._consumers = {}
        self._destinations = set()
        self._durables = set()
        self._numbers = itertools.count(1)
        self._delayed = set()
        #: The clients that have sent a message with a short time since their last commit.
        self._timed_clients = set()
        self._has_timer = False
        self._has_crashed = False
        #: What each consumer reads, and the pairs of that and a number which have been received.
        self._sources = {}
        self._seen = set()

    def start(self, prefetch, *_features):
        self._options = {
            **{f"jms.prefetchPolicy.{kind}Prefetch": prefetch for kind in ("queue", "topic", "durableTopic")},
            # Without a buffer in the client, the server alone must keep expired messages back.
            "jms.localMessageExpiry": prefetch > 0,
            "amqp.drainTimeout": DRAIN_TIMEOUT_MS,
            "jms.connectTimeout": CALL_TIMEOUT_MS,
            "jms.requestTimeout": CALL_TIMEOUT_MS,
            "jms.sendTimeout": CALL_TIMEOUT_MS,
        }

    def open(self, client, mode="auto"):
        if client not in self._clients:
            query = urlencode(self._options | {"jms.clientID": self._name(client)})
            self._call("connect", client=client, uri=f"amqp://{self._address}?{query}")
            self._clients.add(client)
        self._call("open", client=client, mode=MODES[mode])

    def close(self, client):
        self._forget_consumers(client)
        self._call("close", client=client)

    def disconnect(self, client):
        self._clients.remove(client)
        self._forget_consumers(client)
        self._call("disconnect", client=client)

    def lose_connections(self):
        """Follows a crash. On Artemis the clients close their connections instead."""
        self._has_crashed = True
        for client in list(self._clients):
            with suppress(Refusal):
                self.disconnect(client)

    def create(self, client, destination):
        self._call("create", client=client, destination=self._name(destination))

    def delete(self, destination):
        self._call("delete", destination=self._name(destination))

    def send(self, client, destination, messages=({},)):
        outgoing = [self._message(**message) for message in messages]
        self._call("send", client=client, destination=self._use(destination), messages=outgoing)
        if any("short" in message.values() for message in messages):
            self._timed_clients.add(client)
            self._start_timer()

    def consume(self, consumer, client, destination, selector=None, subscription=None, no_local=False):
        if is_durable(subscription):
            self._durables.add((client, subscription))
        self._consumers[consumer] = client
        self._sources[consumer] = (destination, client, subscription) if is_topic(destination) else destination
        self._call(
            "consume",
            consumer=consumer,
            client=client,
            destination=self._use(destination),
            selector=selector,
            subscription=subscription,
            durable=is_durable(subscription),
            shared=is_shared(subscription),
            noLocal=no_local,
        )

    def cancel(self, consumer):
        del self._consumers[consumer]
        self._call("cancel", consumer=consumer)

    def unsubscribe(self, client, subscription):
        self._call("unsubscribe", client=client, subscription=subscription)
        self._durables.remove((client, subscription))

    def receive(self, consumer, count=0):
        """Without a count, it takes all that there is."""
        self._await_timers()
        deliveries = self._comparable(self._receive(consumer, count, 0))
        source = self._sources[consumer]
        if not self._has_crashed:
            self._seen.update((source, each["number"]) for each in deliveries)
            return deliveries
        # A lost connection may count as a delivery of all that it has prefetched. It must for what was received,
        # if closing the connection does so on Artemis.
        repeated = {each["number"] for each in deliveries if each["count"] > 1}
        counted = self._counted_on_artemis({number for number in repeated if (source, number) in self._seen})
        return [each | {"count": each["number"] in counted} for each in deliveries]

    def listen(self, consumer, failing=()):
        """A listener takes all that there is, and throws once for each of the failing numbers."""
        self._await_timers()
        calls = self._call("listen", consumer=consumer, client=self._consumers[consumer], failing=failing)
        called = [each["number"] for each in calls]
        handled = list(called)
        for number in set(failing) & set(called):
            handled.remove(number)
        rest = [each["number"] for each in self._receive(consumer, 0, len(handled))]
        # Where a failed message comes again depends on how far the client had prefetched.
        order = [number for number in dict.fromkeys(called + rest) if number not in self._delayed]
        return {"handled": sorted(handled + rest), "first deliveries": order}

    def browse(self, client, destination, selector=None):
        browsed = self._call("browse", client=client, destination=self._use(destination), selector=selector)
        return [each["number"] for each in browsed]

    def acknowledge(self, client):
        self._call("acknowledge", client=client)

    def recover(self, client):
        self._call("recover", client=client)

    def commit(self, client):
        self._call("commit", client=client)
        if client in self._timed_clients:
            self._timed_clients.remove(client)
            self._start_timer()

    def rollback(self, client):
        self._call("rollback", client=client)

    def _disconnect_all(self):
        for client in list(self._clients):
            self.disconnect(client)

    def _forget_consumers(self, client):
        self._consumers = {consumer: owner for consumer, owner in self._consumers.items() if owner != client}

    def _message(self, ttl=None, delay=None, **fields):
        number = next(self._numbers)
        if delay:
            self._delayed.add(number)
        times = {"ttlMs": TIMES_MS[ttl], "delayMs": TIMES_MS[delay]}
        return {"number": number, "priority": 4, "persistent": True} | times | fields

    def _comparable(self, deliveries):
        """JMS gives a delayed message no place among the others."""
        return sorted(deliveries, key=lambda each: each["number"] if each["number"] in self._delayed else 0)

    def _start_timer(self):
        self._has_timer = True

    def _await_timers(self):
        """Pauses for the whole time, because a client that asks right after a call counts as blocked by it."""
        if self._has_timer:
            self._has_timer = False
            time.sleep((TIMES_MS["short"] + CLOCK_MARGIN_MS) / 1000)

    def _use(self, destination):
        if not is_temporary(destination):
            self._destinations.add(destination)
        return self._name(destination)

    def _name(self, name):
        return f"{self._prefix}-{name}"


class ArtemisSession(Session):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        #: Artemis's name for each consumer's subscription, if that is shared and not durable.
        self._shared_names = {}
        self._shared_numbers = itertools.count(1)

    def step(self, step):
        """No program is meant to be refused, so a refusal by Artemis fails the run."""
        try:
            return step.call(self)
        except RuntimeError as error:
            # The client also drains by itself, as in a rollback, and no flush can come between those.
            if "did not respond to a drain request" in str(error):
                raise Inconclusive("Artemis has ignored a drain") from error
            raise

    def consume(self, consumer, client, destination, selector=None, **options):
        if selector:
            # Artemis stores these names. It would take the others for a new selector, and empty the subscription.
            selector = selector.replace("JMSPriority", "AMQPriority").replace("JMSXGroupID", "AMQGroupID")
            # It appends its test for `noLocal` with AND, which binds more tightly than an OR.
            selector = f"({selector})"
        self._shared_names.pop(consumer, None)
        if options.get("subscription") == "shared":
            options["subscription"] = self._shared_names[consumer] = self._shared_name(client)
        super().consume(consumer, client, destination, selector, **options)
        self._call("watch", consumer=consumer, destination=self._name(destination))

    def browse(self, client, destination, selector=None):
        """A browser ends at its first empty drain, which Artemis may answer ahead of a delivery."""
        for _ in range(BROWSES_MAX):
            browsed = super().browse(client, destination, selector)
            if len(browsed) == self._call("count", destination=self._name(destination), selector=selector):
                return browsed
        raise Inconclusive("the browser of Artemis ends early")

    def clean_up(self):
        self._disconnect_all()
        for destination in self._destinations:
            self._call("remove", destination=self._name(destination))

    def _name(self, name):
        """IBM's properties have no effect, and Artemis does not know them."""
        return super()._name(name.partition("?")[0])

    def _counted_on_artemis(self, numbers):
        self._counts.append(numbers)
        return numbers

    def _shared_name(self, client):
        """The name of the client's shared subscription, which is new if that has no consumer.

        The subscription ends with its last consumer. Artemis deletes it later and by name, and so may delete
        a successor that has the same name.
        """
        names = (name for other, name in self._shared_names.items() if self._consumers.get(other) == client)
        return next(names, f"shared-{next(self._shared_numbers)}")

    def _receive(self, consumer, count, handled_count):
        fields = {"consumer": consumer, "client": self._consumers[consumer], "patienceMs": DRAIN_TIMEOUT_MS}
        received = []
        empty_count = 0
        # Artemis may answer a drain ahead of a delivery that it has begun. The next drain then gets that.
        while empty_count < 2 and not 0 < count == len(received):
            more = self._call("receive", **fields, count=count and count - len(received))
            received += more
            empty_count = 1 if more else empty_count + 1
        self._counts.append(handled_count + len(received))
        return received


class PhalanxSession(Session):
    def __init__(self, cluster, patience_ms, *arguments):
        super().__init__(*arguments)
        self._cluster = cluster
        self._patience_ms = patience_ms

    def step(self, step):
        try:
            return step.call(self)
        except Refusal as refusal:
            return {"refused": str(refusal)}

    def open(self, client, mode="auto"):
        def is_open():
            try:
                Session.open(self, client, mode)
            except Refusal as refusal:
                if not (self._has_crashed and "InvalidClientIDException" in str(refusal)):
                    raise
                return False
            return True

        wait_until("the client id is free", is_open, CRASH_PATIENCE_MS / 1000)

    def clean_up(self):
        self._disconnect_all()
        for client, subscription in list(self._durables):
            # The program has ended at a difference, which may be that the subscription is missing.
            with suppress(Refusal):
                self.open(client)
                self.unsubscribe(client, subscription)
        self._disconnect_all()
        for queue in itertools.filterfalse(is_topic, self._destinations):
            # Below level 10, IBM's properties become part of a queue's name.
            names = dict.fromkeys([self._name(queue), self._name(queue).partition("?")[0]])
            deletions = [self._cluster.run("queue", "delete", name, "--yes") for name in names]
            assert any(ran.returncode == 0 for ran in deletions), deletions

    def _name(self, name):
        return f"topic://{super()._name(name)}" if is_topic(name) and "?" in name else super()._name(name)

    def _counted_on_artemis(self, numbers):
        return numbers & self._counts.popleft()

    def _receive(self, consumer, count, handled_count):
        patience_ms = CRASH_PATIENCE_MS if self._has_crashed else self._patience_ms
        waiting = {"awaited": self._counts.popleft() - handled_count, "patienceMs": patience_ms}
        return self._call("receive", consumer=consumer, client=self._consumers[consumer], count=count, **waiting)
