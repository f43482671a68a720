"""Seeded random programs. A step is the name of a method of `Session` and its arguments.

Clients use the queues `a` and `b`. The messages of `brief` expire by its time to live, those of `timed` by their own.
Dead letters end in `dead`: some by way of `brief`, and some only if `by-key` has a binding for one of their keys.
Nothing else reads these three queues, so time decides no outcome.
"""

import random

STEPS_MAX = 30
QUEUES = ["a", "b"]
EXCHANGES = ["x", "y"]
KEYS = ["", "red", "red.big", "blue.big"]
PATTERNS = [*KEYS, "#", "*", "red.#", "*.big", "#.big"]
DEAD_LETTER_KEY = "late"
BODY_BYTES = [20, 20, 30, 50]
WEIGHTS = {
    "send": 12,
    "publish": 8,
    "get": 6,
    "settle": 9,
    "consume": 2.5,
    "cancel": 0.5,
    "reopen": 0.5,
    "purge": 0.5,
    "expire": 0.5,
    "bind": 1.5,
    "unbind": 0.5,
    "policy": 0.7,
    "queue": 0.3,
    "exchange": 0.3,
    "delete_exchange": 0.2,
}


def generate(seed):
    generator = Generator(seed)
    steps = [generator.queue(name) for name in QUEUES] + [generator.exchange(name) for name in EXCHANGES]
    if generator.random() < 0.2:
        steps.append(generator.policy(is_first=True))
    actions = generator.choices(list(WEIGHTS), list(WEIGHTS.values()), k=generator.randint(10, STEPS_MAX))
    return steps + [getattr(generator, action)() for action in ["bind"] * 3 + actions]


class Generator(random.Random):
    """Each public method draws a step. The comments say which known differences it avoids."""

    def __init__(self, seed):
        super().__init__(seed)
        self.is_quorum = self.random() < 0.3
        self.has_length_limits = self.random() < 0.7
        self.consumed = set()
        self.bindings = []

    def queue(self, name=None):
        arguments = {f"x-{key}": value for key, value in self._limits().items()}
        if self.is_quorum:
            arguments["x-queue-type"] = "quorum"
        else:
            arguments |= self._some({"x-max-priority": self.randint(1, 5)})
        if self.random() < 0.6:
            arguments["x-dead-letter-exchange"] = self.choice(["to-dead", "by-key", "to-brief"])
            arguments |= self._some({"x-dead-letter-routing-key": DEAD_LETTER_KEY})
        return "queue", name or self._queue(), arguments

    def exchange(self, name=None):
        kind = self.choice(["direct", "fanout", "topic", "topic", "headers"])
        arguments = self._some({"alternate-exchange": self.choice(EXCHANGES)})
        return "exchange", name or self.choice(EXCHANGES), kind, arguments

    def delete_exchange(self):
        return "delete_exchange", self.choice(EXCHANGES), self._flag()

    def policy(self, is_first=False):
        definition = self._limits() | self._some({"dead-letter-exchange": "to-dead"})
        # RabbitMQ cuts a queue to a new limit before it heeds the `reject-publish` that comes with it.
        if not is_first:
            definition.pop("overflow", None)
        return "policy", 1 if is_first else self.randrange(2), self.choice(["a", "b", "[ab]"]), definition

    def bind(self):
        arguments = self._headers() | self._some({"x-match": self.choice(["all", "any"])})
        destination = self.choice([*QUEUES, *QUEUES, *EXCHANGES, "brief"])
        self.bindings.append((self.choice(EXCHANGES), destination, self.choice(PATTERNS), arguments))
        return "bind", *self.bindings[-1]

    def unbind(self):
        return "unbind", *self.choice(self.bindings)

    def send(self):
        queue = self._queue()
        return "publish", "", queue, self.choice(BODY_BYTES), self._properties() | {"headers": self._copy_keys()}

    def publish(self):
        headers = self._headers() | self._copy_keys()
        key = self.choice([*KEYS, b"red.\xff"])
        exchange = self.choice(EXCHANGES)
        return "publish", exchange, key, self.choice(BODY_BYTES), self._properties() | {"headers": headers}

    def expire(self):
        return "publish", "", "timed", self.choice(BODY_BYTES), {"expiration": "5"}

    def get(self):
        return "get", self._queue(), self._flag()

    def consume(self):
        self.consumed.add(queue := self._queue())
        return "consume", queue, self.randrange(4)

    def cancel(self):
        self.consumed.discard(queue := self._queue())
        return "cancel", queue

    def settle(self):
        queue, ways = self._queue(), ["ack", "reject"]
        # A full classic queue of RabbitMQ drops what returns to it, although its consumer could take that.
        if not (self.has_length_limits and queue in self.consumed and not self.is_quorum):
            ways += ["requeue"] * 2
        return "settle", queue, self.choice(ways), self.randrange(4), self._flag()

    def reopen(self):
        return "reopen", self._queue()

    def purge(self):
        return "purge", self._queue()

    def _limits(self):
        limits = {"message-ttl": 3_600_000}
        if self.has_length_limits:
            limits |= {"max-length": self.randint(1, 4), "max-length-bytes": self.randrange(40, 140, 10)}
        if self.is_quorum:
            # With `reject-publish`, RabbitMQ's quorum queues take more than their limit.
            return self._some(limits | {"delivery-limit": self.randrange(3)})
        return self._some(limits | {"overflow": self.choice(["drop-head", "reject-publish", "reject-publish-dlx"])})

    def _properties(self):
        priority = self.randrange(10)
        return self._some({"priority": priority, "expiration": "3600000", "delivery_mode": self.randint(1, 2)})

    def _copy_keys(self):
        return self._some({"CC": [self.choice(KEYS)], "BCC": [self.choice(KEYS)]}, 0.15)

    def _headers(self):
        return self._some({"size": self.choice([1, 2, "1"]), "ripe": True})

    def _queue(self):
        return QUEUES[self._flag()]

    def _flag(self):
        return self.random() < 0.2

    def _some(self, entries, share=0.4):
        return {key: value for key, value in entries.items() if self.random() < share}
