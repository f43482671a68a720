"""Seeded random programs. A step is a method of `Session`.

Clients use the queues `a` and `b`. The messages of `brief` expire by its time to live, those of `timed` by
their own. Dead letters end in `dead`: some by way of `brief`, and some only if `by-key` has a binding for
one of their keys. Nothing else reads these three queues, so time decides no outcome.

Some programs also have the stream `s`, which may get the dead letters of `a`.
"""

from collections import Counter

from phalanx_harness.differential import Step

STEPS_MAX = 30
QUEUES = ["a", "b"]
STREAM = "s"
EXCHANGES = ["x", "y"]
LINKS = ["link", "link2"]
KEYS = ["", "red", "red.big", "blue.big"]
PATTERNS = [*KEYS, "#", "*", "red.#", "*.big", "#.big"]
DEAD_LETTER_KEY = "late"
HIGH_PRIORITIES = [1, 31, 32, 33, 39, 40, 128, 255]
BODY_BYTES = [20, 20, 30, 50]
#: Around the payload of one frame and of two, and above the 1 MiB of a native queue.
RARE_BODY_BYTES = [0, 1, 65_536, 131_063, 131_064, 131_065, 262_128, 2**20 + 1]
BODY_BYTES_MAX = 16 * 2**20
#: What properties leave of their frame, bytes. Spring leaves 20,000; the last ones make them about 64 KiB.
FRAME_ROOM_BYTES = [0, 1, 300, 20_000, 65_500, 66_600, 67_000, 100_000]
WEIGHTS = {
    "send": 14,
    "get": 5,
    "settle": 10,
    "consume": 2.5,
    "cancel": 0.5,
    "close": 0.5,
    "purge": 0.5,
    "expire": 0.3,
    "queue": 0.3,
}
#: The share of programs with each theme, and what it adds to the weights. A program mixes a few themes,
#: because with all at once their steps would rarely meet.
THEMES = {
    "routing": (0.4, {"publish": 10, "bind": 1.5, "unbind": 0.5, "exchange": 0.3, "delete_exchange": 0.3}),
    "policies": (0.25, {"policy": 1.5}),
    "lives": (0.4, {"consume": 3, "cancel": 3, "close": 1, "queue": 3, "delete": 1, "disconnect": 0.7}),
    "rivals": (0.35, {"consume": 4, "cancel": 2, "close": 1, "recover": 0.5}),
    "transactions": (0.2, {"commit": 6, "rollback": 1.5}),
    "links": (0.25, {"receive": 7, "cancel": 1}),
    "quorum": (0.3, {}),
    "limits": (0.5, {}),
    "sizes": (0.12, {}),
}
#: Each of these seeds has a stream. Lower ones have none, and of the higher ones a share has one.
STREAM_SEEDS = range(1_000_000, 2_000_000)
STREAMS_SHARE = 0.3
STREAMS_WEIGHTS = {"send": 4, "consume": 4, "settle": 4, "cancel": 0.5}
#: The empty one counts as none.
FILTER_VALUES = ["red", "red", "green", "green", ""]
#: RabbitMQ refuses to declare a stream with any of these.
STREAM_MISTAKES = [
    {"durable": False},
    {"auto_delete": True},
    {"exclusive": True},
    {"max_age": "5"},
    {"message_ttl": 5},
    {"max_length": 5},
    {"max_priority": 5},
    {"dead_letter_exchange": "to-dead"},
    {"single_active_consumer": True},
]


def draws_stream(random):
    if random.number < STREAM_SEEDS.stop:
        return random.number in STREAM_SEEDS
    return random.random() < STREAMS_SHARE


def generate(random):
    return mixed_program(random, draws_stream(random))


def mixed_program(random, has_stream):
    themes = [theme for theme, (share, _) in THEMES.items() if random.random() < share]
    weights = sum((Counter(THEMES[theme][1]) for theme in themes), Counter(WEIGHTS))
    generator = Generator(random, themes, has_stream)
    yield from map(generator.queue, QUEUES)
    if has_stream:
        weights.update(STREAMS_WEIGHTS)
        yield from generator.first_stream_steps()
    if "routing" in themes:
        yield from map(generator.exchange, EXCHANGES)
        yield from (generator.bind() for _ in range(3))
    if "policies" in themes and random.random() < 0.5:
        yield generator.policy(is_first=True)
    # Until a client holds something, most steps would be skipped.
    opening = ["send"] * random.randrange(5) + [random.choice(["get", "receive" if generator.links else "consume"])]
    for action in opening + random.choices(list(weights), list(weights.values()), k=random.randint(10, STEPS_MAX)):
        yield getattr(generator, action)()
    # An auto-delete queue is drained before its consumers end. The second drain finds what they have held.
    yield Step("drain")
    yield from (Step("close", reader) for reader in dict.fromkeys(generator.channels + generator.links))
    yield Step("drain")
    yield Step("dead_letters")


class Generator:
    """Each public method draws a step. The comments say which known differences it avoids."""

    def __init__(self, random, themes, has_stream):
        self.random = random
        self.choice = random.choice
        self.themes = themes
        self.is_quorum = "quorum" in themes
        self.channels = ["one", "two", "other"] if "lives" in themes or "rivals" in themes else ["one"]
        if "transactions" in themes:
            self.channels += ["tx"] * len(self.channels)
        self.links = LINKS if "links" in themes else []
        # RabbitMQ keeps a queue for each priority, so high limits are slow.
        self.has_high_priorities = self._chance(0.1)
        self.declarations = {}
        self.bindings = []
        self.has_stream = has_stream
        # A dead letter would race a declaration of its target, or the publish or commit that has caused it.
        has_race = "lives" in themes or "transactions" in themes or {"routing", "limits"} <= set(themes)
        self.feeds_stream = self.has_stream and not has_race and self._chance(0.7)
        # RabbitMQ's `last` and its filters go by chunks, which hold what has arrived together.
        self.has_chunks = self.feeds_stream or "transactions" in themes

    def first_stream_steps(self):
        if self._chance(0.2):
            yield Step("queue", STREAM, queue_type="stream", **self.choice(STREAM_MISTAKES))
        yield self.queue(STREAM)
        if self.feeds_stream:
            yield Step("bind", "to-stream", STREAM, "")
            # Nothing tells whether a dead letter is still on its way to an empty stream of RabbitMQ.
            yield Step("publish", "", STREAM)

    def queue(self, name=None):
        name = name or self._queue()
        if name in self.declarations and "lives" in self.themes and self._chance(0.8):
            return self.declarations[name]
        if name == STREAM:
            return self._stream()
        options = self._limits() | self._themed("rivals", single_active_consumer=True)
        if self.is_quorum:
            options["queue_type"] = "quorum"
        else:
            options |= self._some(max_priority=40 if self.has_high_priorities else self.random.randint(1, 5))
            options |= self._themed("lives", auto_delete=True) | self._themed(
                "lives", 0.2, exclusive=True, connection=1
            )
        if self._chance(0.6):
            options["dead_letter_exchange"] = self.choice(["to-dead", "by-key", "to-brief"])
            options |= self._some(dead_letter_routing_key=DEAD_LETTER_KEY)
        if self.feeds_stream and name == "a":
            routes = [("to-stream", DEAD_LETTER_KEY), ("", STREAM)]
            options["dead_letter_exchange"], options["dead_letter_routing_key"] = self.choice(routes)
        self.declarations[name] = Step("queue", name, **options)
        return self.declarations[name]

    def delete(self):
        # Only Phalanx refuses conditions for a stream.
        if self.has_stream and self._chance(0.5):
            return Step("delete", STREAM)
        # RabbitMQ has no conditions for quorum queues.
        conditions = {} if self.is_quorum else self._some(if_unused=True, if_empty=True)
        return Step("delete", self._queue(0), **conditions, **self._some(0.2, connection=1))

    def purge(self):
        return Step("purge", self._queue())

    def exchange(self, name=None):
        kind = self.choice(["direct", "fanout", "topic", "topic", "headers"])
        return Step("exchange", name or self.choice(EXCHANGES), kind, **self._some(alternate=self.choice(EXCHANGES)))

    def delete_exchange(self):
        return Step("delete_exchange", self.choice(EXCHANGES), **self._some(0.2, if_unused=True))

    def policy(self, is_first=False):
        if self.has_stream and self._chance(0.4):
            # The second must not apply to a stream, which cannot have one of its keys.
            definition = self.choice([{"max_age": "1h"}, {"max_length": 1, "max_length_bytes": 40}, {}])
            return Step("policy", 2, STREAM, **definition)
        definition = self._limits() | self._some(dead_letter_exchange="to-dead")
        # RabbitMQ cuts a queue to a new limit before it heeds the `reject-publish` that comes with it.
        if not is_first:
            definition.pop("overflow", None)
        return Step("policy", 1 if is_first else self.choice([0, 1]), self.choice(["a", "b", "[ab]"]), **definition)

    def bind(self):
        arguments = self._headers() | self._some(**{"x-match": self.choice(["all", "any"])})
        destination = self.choice([*QUEUES, *QUEUES, *EXCHANGES, "brief", *[STREAM] * 5 * self.has_stream])
        self.bindings.append(
            Step("bind", self.choice(EXCHANGES), destination, self.choice(PATTERNS), arguments=arguments)
        )
        return self.bindings[-1]

    def unbind(self):
        binding = self.choice(self.bindings)
        return Step("unbind", *binding.arguments, **binding.options)

    def send(self):
        return self._message("", self._queue(), {})

    def publish(self):
        # A string of AMQP 1.0 must be UTF-8.
        key = self.choice(KEYS if self.links else [*KEYS, b"red.\xff"])
        return self._message(self.choice(EXCHANGES), key, self._headers())

    def expire(self):
        return Step("expire", **self._frame_room())

    def get(self):
        return Step("get", self.choice(self.channels), self._queue(0.1), **self._some(0.2, no_ack=True))

    def consume(self):
        options = self._some(0.75, prefetch=self.random.randint(1, 3)) | self._some(0.1, no_ack=True)
        # RabbitMQ's quorum queues ignore this flag.
        if not self.is_quorum:
            options |= self._themed("lives", 0.2, exclusive=True)
        channel, queue = self.choice(self.channels), self._queue()
        if queue == STREAM:
            options |= self._some(0.7, prefetch=self.choice([1, 2, 3, 100])) | self._reading()
            # RabbitMQ refuses a priority.
            return Step("consume", channel, queue, **options, **self._some(0.05, priority=1))
        return Step("consume", channel, queue, **options, **self._consumer_priority())

    def receive(self):
        options = self._some(drain=True) | self._consumer_priority()
        link, queue = self.choice(LINKS), self._queue()
        if queue == STREAM:
            options |= self._reading()
        return Step("receive", link, queue, self.random.randint(1, 3), **options)

    def cancel(self):
        return Step("cancel", **self._place(), **self._themed("lives", 0.5, redeclare=True))

    def settle(self):
        modified = self._some(failed=True)
        # RabbitMQ's classic queues ignore annotations.
        if self.is_quorum:
            modified |= self._some(annotation_bytes=self.choice([40_000, 100_000]) if "sizes" in self.themes else 10)
        options = self._place() | self._some(0.2, multiple=True) | self._themed("links", modified=modified)
        return Step("settle", self.choice(["ack", "reject", "requeue", "requeue"]), **options)

    def recover(self):
        return Step("recover", self.choice(self.channels))

    def commit(self):
        return Step("commit")

    def rollback(self):
        return Step("rollback")

    def close(self):
        return Step("close", self.choice(self.channels + self.links), **self._some(0.3, by_error=True))

    def disconnect(self):
        return Step("disconnect", self.choice([0, 1]))

    def _stream(self):
        # A queue of another type is refused, or follows the deleted stream under its name.
        if STREAM in self.declarations and self._chance(0.5):
            return Step("queue", STREAM)
        # Retention is exact only in Phalanx, so these limits are never reached. Nor is the end of a
        # segment, where RabbitMQ skips an offset.
        limits = self._some(0.3, max_age="1h", max_length_bytes=10**9, stream_max_segment_size_bytes=10**9)
        self.declarations[STREAM] = Step("queue", STREAM, queue_type="stream", **limits)
        return self.declarations[STREAM]

    def _reading(self):
        """The options are those of a `Reading`."""
        starts = ["first", "first", "next", "1h", "past", "future", *self.random.sample(range(20), 3)]
        if self.has_chunks:
            return {"reading": self._some(0.9, start=self.choice(starts))}
        options = self._some(0.9, start=self.choice([*starts, "last", "last"]))
        if self._chance(0.3):
            options |= {"values": self.choice(["red", ["red"], ["red", "green"], ["green", ""]])}
            options |= self._some(0.6, unfiltered=self._chance(0.7))
        return {"reading": options}

    def _message(self, exchange, key, headers):
        options = {"size": self.choice(BODY_BYTES)} | self._themed("sizes", 0.2, size=self.choice(RARE_BODY_BYTES))
        options |= self._some(priority=self.choice(HIGH_PRIORITIES if self.has_high_priorities else range(10)))
        if self.has_stream:
            options |= self._some(0.6, filter_value=self.choice(FILTER_VALUES))
        if self.links and self._chance(0.5):
            options |= self._some(ttl=3600) | self._some(0.05, expired=True, scheduled=True)
            options |= self._themed("sizes", 0.3, padding=self.choice([30_000, 64_000, 100_000]))
            return Step("transfer", exchange, key, properties=headers, **options)
        options |= self._some(expiration="3600000", delivery_mode=self.choice([1, 2])) | self._frame_room()
        # It has no effect in a stream. Without `lives`, no queue can take the stream's name.
        if key == STREAM and "lives" not in self.themes:
            options |= self._some(0.2, expiration="1")
        largest = self._themed("sizes", 0.004, size=BODY_BYTES_MAX + self.choice([0, 0, 1]))
        options |= largest or self._themed("transactions", 0.4, tx=True)
        headers |= self._some(0.15, CC=[self.choice(KEYS)], BCC=[self.choice(KEYS)])
        return Step("publish", exchange, key, headers=headers, **options)

    def _limits(self):
        limits = self._some(message_ttl=3_600_000)
        length = self.choice([0, 1, 1, 2, 2, 3, 3, 4])
        limits |= self._themed("limits", max_length=length)
        # RabbitMQ also counts the properties of a message of AMQP 1.0.
        if not self.links:
            limits |= self._themed("limits", max_length_bytes=self.choice([0, *range(40, 140, 10)]))
        if self.is_quorum:
            # With `reject-publish`, RabbitMQ's quorum queues take more than their limit.
            delivery_limit = self._some(delivery_limit=self.random.randrange(3))
            # RabbitMQ 4.2 counts a link's releases towards this limit.
            return limits if self.links else limits | delivery_limit
        # RabbitMQ keeps the rest of a commit that a full queue refuses.
        if "transactions" in self.themes:
            return limits
        return limits | self._some(overflow=self.choice(["drop-head", "reject-publish", "reject-publish-dlx"]))

    def _consumer_priority(self):
        return self._themed("rivals", 0.7, priority=self.choice([-10, -1, 1, 2, 5, 1000]))

    def _frame_room(self):
        return self._themed("sizes", 0.3, frame_room=self.choice(FRAME_ROOM_BYTES))

    def _headers(self):
        return self._some(size=self.choice([1, 2, "1"]), ripe=True)

    def _place(self):
        return self._some(0.7, place=self.random.randint(1, 5))

    def _queue(self, stream_share=0.5):
        if self.has_stream and self._chance(stream_share):
            return STREAM
        return QUEUES[self._chance(0.2)]

    def _chance(self, share):
        return self.random.random() < share

    def _some(self, share=0.4, **entries):
        return {key: value for key, value in entries.items() if self._chance(share)}

    def _themed(self, theme, share=0.4, **entries):
        return self._some(share, **entries) if theme in self.themes else {}
