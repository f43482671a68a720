"""Proposes random steps, and keeps those that the rules allow."""

import itertools

from phalanx_harness.differential import InvalidProgram, Step
from rules import Rules, is_topic

CLIENTS = ["a", "b"]
MODES = 3 * ["transacted"] + 2 * ["auto", "client"] + ["dups_ok", "individual", "presettled"]
SELECTORS = [
    "colour = 'red'",
    "colour <> 'red'",
    "colour IS NULL OR number > 6",
    "colour LIKE 'r%' AND number NOT BETWEEN 3 AND 5",
    "JMSCorrelationID = 'c2'",
    "JMSCorrelationID IN ('c0', 'c1')",
    # The selectors of Artemis do not see the default priority, 4.
    "JMSPriority > 4",
    "JMSXGroupID = 'g'",
    "number * 2 > 5",
]
#: The fields that only some programs give their messages, each with its probability and its values.
FEATURES = {
    "group": (0.8, "ggh"),
    "priority": (0.5, [0, 3, 7, 9]),
    "ttl": (0.25, ["short", "short", "long"]),
    "delay": (0.25, ["short", "long"]),
}
DESTINATIONS = 3 * [["queue"]] + [
    ["queue", "queue2"],
    ["topic"],
    ["topic", "topic", "topic2"],
    ["queue", "topic"],
    ["queue", "temporary-queue"],
    ["temporary-queue", "temporary-topic"],
]


def generate(random, destinations=DESTINATIONS):
    rules = Rules()
    return keep_valid(rules, Proposals(random, rules, destinations).program())


def after_crash(rules):
    yield Step("lose_connections")
    yield from (Step("open", client) for client in CLIENTS)
    yield from _read_the_rest(rules, (f"last{index}" for index in itertools.count(1)))


def _read_the_rest(rules, consumer_names):
    sources = [(rules.temporaries.get(queue, "a"), queue, {}) for queue in rules.queues]
    sources += [(each.client, each.destination, each.options) for each in rules.durables.values()]
    for (client, destination, options), name in zip(sources, consumer_names):
        yield Step("consume", name, client, destination, **options)
        yield from [Step("receive", name), Step("cancel", name)]
        yield Step("unsubscribe", client, options.get("subscription"))


def keep_valid(rules, steps):
    for step in steps:
        try:
            step.call(rules)
        except InvalidProgram:
            continue
        yield step


class Proposals:
    def __init__(self, random, rules, destinations):
        self._random = random
        self._rules = rules
        self._features = {name: values for name, values in FEATURES.items() if random.random() < 0.3}
        self._destinations = random.choice(destinations)
        self._consumer_names = (f"r{index}" for index in itertools.count(1))

    def program(self):
        yield Step("start", self._random.choice([0, 0, 2, 1000, 1000]), *self._features)
        weights = {self._send: 6, self._consume: 2, self._receive: 8, self._settle: 2, self._end: 3, self._browse: 1}
        first = [self._consume] if any(map(is_topic, self._destinations)) else []
        chosen = self._random.choices(list(weights), list(weights.values()), k=self._random.randint(8, 22))
        for subject in [*first, self._send, *chosen]:
            client = self._random.choice(CLIENTS)
            destination = self._random.choice(self._destinations)
            yield Step("open", client, mode=self._random.choice(MODES))
            yield Step("create", client, destination)
            yield from subject(client, destination)
        yield from self._drain()

    def _send(self, client, destination):
        fields = self._features | {"colour": (0.5, ["red", "rose", "blue"]), "size": (0.01, [70_000, 300_000])}
        if self._random.random() < 0.3:
            fields["producer"] = 0.6, [1, 1, 2]
        # JMS promises order only within a delivery mode.
        mode = self._some(persistent=(0.3, [False]))
        messages = [self._some(**fields) | mode for _ in range(self._random.randint(1, 5))]
        yield Step("send", client, destination, messages=messages)
        if self._random.random() < 0.6:
            yield Step("commit", client)

    def _consume(self, client, destination):
        options = self._some(selector=(0.3, SELECTORS))
        if is_topic(destination):
            kinds = ["durable", "durable", "shared", "shared-durable"]
            options |= self._some(subscription=(0.7, kinds)) or self._some(no_local=(0.3, [True]))
        yield Step("consume", next(self._consumer_names), client, destination, **options)

    def _receive(self, client, destination):
        if not self._consumers():
            yield from self._consume(client, destination)
        for name in self._one_consumer():
            if self._random.random() < 0.3:
                numbers = range(1, self._rules.sent_count + 1)
                yield Step("listen", name, failing=[number for number in numbers if self._random.random() < 0.3])
            yield Step("receive", name, **self._some(count=(0 if "delay" in self._features else 0.7, [1, 1, 2, 3])))
            if self._random.random() < 0.5:
                yield from self._settle(self._rules.consumers[name].client, destination)

    def _settle(self, client, _destination):
        for verb in self._random.choice([("commit", "acknowledge"), ("rollback", "recover")]):
            yield Step(verb, client)

    def _end(self, client, destination):
        cancels = [Step("cancel", name) for name in self._one_consumer()]
        yield self._random.choice([Step("close", client), Step("disconnect", client), *cancels, *cancels])
        if self._random.random() < 0.3:
            yield Step("delete", destination)
            yield Step("unsubscribe", client, self._random.choice(["durable", "shared-durable"]))

    def _browse(self, client, destination):
        yield Step("browse", client, destination, **self._some(selector=(0.3, SELECTORS)))

    def _drain(self):
        """Empties the consumers, and then reads in new sessions whatever is left or has returned."""
        for client in CLIENTS:
            yield Step("commit", client)
        for name in self._consumers():
            yield Step("receive", name)
        for client in CLIENTS:
            yield from self._settle(client, None)
            yield from [Step("close", client), Step("open", client)]
        yield from _read_the_rest(self._rules, self._consumer_names)

    def _consumers(self):
        return [name for name, each in self._rules.consumers.items() if each.is_open]

    def _one_consumer(self):
        return [self._random.choice(self._consumers())] if self._consumers() else []

    def _some(self, **options):
        """Each option has its probability, and the values to choose from."""
        chosen = {name: values for name, (chance, values) in options.items() if self._random.random() < chance}
        return {name: self._random.choice(values) for name, values in chosen.items()}
