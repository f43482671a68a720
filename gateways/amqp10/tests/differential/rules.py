"""Which programs have only one right outcome. The generator and the shrinker both keep to them.

The name of a destination or a subscription says of which kind it is.
"""

from dataclasses import dataclass

from phalanx_harness.differential import InvalidProgram

#: In these modes, Qpid JMS keeps the link of a closed consumer until its messages are settled.
HOLDING_MODES = ("transacted", "client", "individual")


def is_topic(destination):
    return "topic" in destination


def is_temporary(destination):
    return "temporary" in destination


def is_durable(subscription):
    return "durable" in (subscription or "")


def is_shared(subscription):
    return "shared" in (subscription or "")


def require(condition):
    if not condition:
        raise InvalidProgram


@dataclass
class Consumer:
    client: str
    destination: str
    #: What it competes for: a queue, a client's subscription, or nothing.
    source: object
    options: dict
    is_open: bool = True


class Rules:
    """Has a method for each step. One that raises `InvalidProgram` has changed nothing."""

    def __init__(self):
        self.prefetch = None
        self.features = ()
        self.connections = []
        #: The mode of each client's open session.
        self.modes = {}
        self.consumers = {}
        #: The owner of each temporary destination.
        self.temporaries = {}
        #: The last consumer of each durable subscription.
        self.durables = {}
        self.queues = []
        self.sent_count = 0
        #: The destinations that each client's open transaction has sent to.
        self._uncommitted = {}

    def start(self, prefetch, *features):
        self.prefetch = prefetch
        self.features = features

    def open(self, client, mode="auto"):
        require(self.prefetch is not None and client not in self.modes)
        # Whatever a pre-settled consumer has prefetched is lost with it.
        require(mode != "presettled" or not self.prefetch)
        self.modes[client] = mode
        if client not in self.connections:
            self.connections.append(client)

    def close(self, client):
        require(self.modes.pop(client, None))
        self._uncommitted.pop(client, None)
        self.consumers = {name: each for name, each in self.consumers.items() if each.client != client}

    def disconnect(self, client):
        self.close(client)
        self.connections.remove(client)
        self.temporaries = {name: owner for name, owner in self.temporaries.items() if owner != client}

    def lose_connections(self):
        self.modes.clear()
        self.consumers.clear()
        self.connections.clear()
        self.temporaries.clear()
        self._uncommitted.clear()

    def create(self, client, destination):
        require(client in self.modes and is_temporary(destination) and destination not in self.temporaries)
        self.temporaries[destination] = client

    def delete(self, destination):
        require(not any(each.destination == destination for each in self.consumers.values()))
        require(self.temporaries.pop(destination, None))

    def send(self, client, destination, messages=({},)):
        require(messages and client in self.modes)
        require(not is_temporary(destination) or destination in self.temporaries)
        if self.prefetch and "priority" in self.features:
            # Whether a message overtakes another would depend on how soon that was prefetched.
            require(not any(each.destination == destination for each in self.consumers.values()))
        if self.modes[client] == "transacted":
            self._uncommitted.setdefault(client, set()).add(destination)
        if not is_topic(destination) and destination not in self.queues:
            self.queues.append(destination)
        self.sent_count += len(messages)

    def consume(self, name, client, destination, **options):
        self._check_reader(client, destination)
        subscription = options.get("subscription")
        require(name not in self.consumers)
        require(not subscription or (is_topic(destination) and not is_temporary(destination)))
        require(not options.get("no_local") or (is_topic(destination) and not subscription))
        # After a selector has passed over a message, Artemis can deliver lower priorities ahead of it.
        require(is_topic(destination) or "selector" not in options or "priority" not in self.features)
        if is_topic(destination) or (self.prefetch and "priority" in self.features):
            # JMS does not say whether a transaction's message goes to the subscribers at its send or commit.
            require(not any(destination in each for each in self._uncommitted.values()))
        source = (client, subscription or name) if is_topic(destination) else destination
        for rival in self._readers(source):
            # JMS does not say how consumers share messages or groups, unless each asks for one at a time.
            require(not self.prefetch and "group" not in self.features)
            if subscription:
                require(is_shared(subscription) and rival.is_open)
                require((rival.destination, rival.options) == (destination, options))
        self.consumers[name] = Consumer(client, destination, source, options)
        if is_durable(subscription):
            self.durables[source] = self.consumers[name]

    def cancel(self, name):
        consumer = self._open(name)
        consumer.is_open = False
        if self.modes[consumer.client] not in HOLDING_MODES:
            del self.consumers[name]

    def unsubscribe(self, client, subscription):
        require(client in self.modes and not self._readers((client, subscription)))
        require(self.durables.pop((client, subscription), None))

    def receive(self, name, count=0):
        self._open(name)
        # Delayed messages have no defined place, so any of them could be among the first few.
        require(not count or "delay" not in self.features)

    def listen(self, name, **_):
        require(self.prefetch and self.modes[self._open(name).client] in ("auto", "dups_ok"))

    def browse(self, client, destination, **_):
        self._check_reader(client, destination)
        require(not is_topic(destination) and not (self.prefetch and self._readers(destination)))
        # The link of a closed browser would disturb `recover`, as that of a consumer does.
        require(self.modes[client] not in ("client", "individual"))
        # A browser cannot wait for a timer of the server.
        require("delay" not in self.features and "ttl" not in self.features)

    def acknowledge(self, client):
        require(self.modes.get(client) in ("client", "individual"))
        # This mode acknowledges the last message, which a delay would leave undefined.
        require(self.modes[client] != "individual" or "delay" not in self.features)

    def recover(self, client):
        require(self.modes.get(client) in ("client", "individual"))
        # Qpid JMS can throw `ConcurrentModificationException` if this ends the link of a closed consumer.
        require(all(each.is_open for each in self.consumers.values() if each.client == client))

    def commit(self, client):
        require(self.modes.get(client) == "transacted")
        self._uncommitted.pop(client, None)

    def rollback(self, client):
        self.commit(client)

    def _open(self, name):
        require(name in self.consumers and self.consumers[name].is_open)
        return self.consumers[name]

    def _readers(self, source):
        return [each for each in self.consumers.values() if each.source == source]

    def _check_reader(self, client, destination):
        require(client in self.modes)
        require(not is_temporary(destination) or self.temporaries.get(destination) == client)
