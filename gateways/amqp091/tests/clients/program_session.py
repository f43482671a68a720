"""Carries out the steps of `programs.py` on one broker. Each returns what a client can see of its outcome."""

import itertools
from contextlib import suppress

import pika
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError
from programs import DEAD_LETTER_KEY, EXCHANGES

#: They outlast the programs, which leave them empty.
EXPIRING = {"brief": {"x-message-ttl": 5}, "timed": {}}


def describe(method, properties, body):
    fields = {name: value for name, value in vars(properties).items() if value not in (None, {})}
    for death in fields.get("headers", {}).get("x-death", []):
        del death["time"]
        # RabbitMQ moves a key to the end if `BCC` repeats it.
        death["routing-keys"].sort(key=repr)
    # RabbitMQ 4.2 keeps `CC` when a dead letter gets another routing key.
    if method.routing_key == DEAD_LETTER_KEY:
        fields["headers"].pop("CC", None)
    return int(body.split()[1]), method.exchange, method.routing_key, method.redelivered, fields


class Reader:
    """The channel that reads one queue."""

    def __init__(self, connection, is_quorum):
        self.channel = connection.channel()
        self.is_quorum = is_quorum
        #: By delivery tag: the number of the message, and its consumer and priority.
        self.held = {}
        self.delivered = []
        self.prefetch = 0
        #: The numbers of the messages that were requeued, and have not come again.
        self.returned = set()

    def take(self, method, properties, body, is_held=True):
        message = describe(method, properties, body)
        self.returned.discard(message[0])
        if is_held:
            self.held[method.delivery_tag] = message[0], (getattr(method, "consumer_tag", ""), properties.priority)
        return message

    def has_room(self):
        """Whether it has a consumer that could take another message."""
        holders = [consumer for _, (consumer, _) in self.held.values()]
        return any(not 0 < self.prefetch <= holders.count(tag) for tag in self.channel.consumer_tags)

    def let_go(self, tags, how):
        """Forgets these deliveries. It refuses if the brokers are known to put them in different orders."""
        numbers = [self.held[tag][0] for tag in tags]
        # Phalanx settles them one by one, and those of different consumers side by side.
        if how != "ack" and (numbers != sorted(numbers) or len({self.held[tag][1] for tag in tags}) > 1):
            return False
        if how == "requeue":
            # A quorum queue of RabbitMQ puts them behind those that have returned before.
            if self.is_quorum and numbers and numbers[0] < max(self.returned, default=0):
                return False
            self.returned.update(numbers)
        for tag in tags:
            del self.held[tag]
        return True


class Session:
    """Runs one program after the other, in a virtual host of its own."""

    def __init__(self, broker):
        assert broker.api("PUT", f"vhosts/{broker.vhost}")[0] == 201
        self.broker = broker
        self.connection = broker.connect()
        self._open_channel()
        for queue, arguments in {**EXPIRING, "dead": {}}.items():
            self.channel.queue_declare(queue, durable=True, arguments=arguments | {"x-dead-letter-exchange": "to-dead"})
            self.channel.exchange_declare(f"to-{queue}", "fanout")
            self.channel.queue_bind(queue, f"to-{queue}")
        self.channel.exchange_declare("by-key", "topic")
        for pattern in ["red.#", "b"]:
            self.channel.queue_bind("dead", "by-key", pattern)
        self.connection.channel().basic_consume("dead", self._take_dead_letter, auto_ack=True)
        #: By run, and by the way that they took. Only on one way is their order promised.
        self.dead = {}
        #: The queues that have priorities, each with its run.
        self.prioritized = set()

    def begin(self, run):
        """`run` tells this program's messages from late dead letters of an earlier one."""
        self.run = run
        self.readers = {}
        self.numbers = itertools.count()
        self.policies = set()

    def step(self, action, *arguments):
        try:
            return getattr(self, action)(*arguments)
        except ChannelClosedByBroker as closed:
            # pika raises it once more.
            with suppress(ChannelClosedByBroker):
                self.connection.process_data_events(0)
            self._open_channel()
            return closed.reply_code
        except (NackError, UnroutableError) as refusal:
            return type(refusal).__name__

    def queue(self, name, arguments):
        self.channel.queue_declare(name, durable=True, arguments=arguments)
        if name not in self.readers:
            self.readers[name] = Reader(self.connection, "x-queue-type" in arguments)
            if arguments.keys() & {"x-queue-type", "x-max-priority"}:
                self.prioritized.add((self.run, name))

    def exchange(self, name, kind, arguments):
        self.channel.exchange_declare(name, kind, arguments=arguments)

    def delete_exchange(self, name, if_unused):
        self.channel.exchange_delete(name, if_unused)

    def policy(self, priority, pattern, definition):
        """An empty definition deletes the policy."""
        path = f"policies/{self.broker.vhost}/{priority}"
        self.policies.add(path)
        body = {"pattern": f"^{pattern}$", "priority": priority, "definition": definition}
        return (self.broker.api("PUT", path, body) if definition else self.broker.api("DELETE", path))[0]

    def bind(self, source, destination, key, arguments):
        bind = self.channel.exchange_bind if destination in EXCHANGES else self.channel.queue_bind
        bind(destination, source, key, arguments)

    def unbind(self, source, destination, key, arguments):
        unbind = self.channel.exchange_unbind if destination in EXCHANGES else self.channel.queue_unbind
        unbind(destination, source, key, arguments)

    def publish(self, exchange, key, size, properties):
        body = f"{self.run} {next(self.numbers)}".ljust(size)
        self.channel.basic_publish(exchange, key, body, pika.BasicProperties(**properties), mandatory=True)

    def get(self, queue, auto_ack):
        reader = self.readers[queue]
        method, properties, body = reader.channel.basic_get(queue, auto_ack)
        return method and (method.message_count, reader.take(method, properties, body, not auto_ack))

    def consume(self, queue, prefetch):
        reader = self.readers[queue]
        # Which of several consumers gets a message is not promised.
        if not reader.channel.consumer_tags:
            reader.prefetch = prefetch
            reader.channel.basic_qos(prefetch_count=prefetch)
            reader.channel.basic_consume(queue, lambda _, *message: reader.delivered.append(reader.take(*message)))

    def cancel(self, queue):
        self.readers[queue].channel.stop_consuming()

    def settle(self, queue, how, place, multiple):
        reader = self.readers[queue]
        if not reader.held:
            return
        tag = list(reader.held)[place % len(reader.held)]
        if not reader.let_go([other for other in reader.held if other == tag or (multiple and other < tag)], how):
            return
        if how == "ack":
            reader.channel.basic_ack(tag, multiple)
        else:
            reader.channel.basic_nack(tag, multiple, requeue=how == "requeue")

    def reopen(self, queue):
        reader = self.readers[queue]
        if reader.let_go(list(reader.held), "requeue"):
            reader.channel.close()
            reader.channel = self.connection.channel()

    def purge(self, queue):
        return self.readers[queue].channel.queue_purge(queue).method.message_count

    def drain(self):
        return {queue: list(iter(lambda queue=queue: self.get(queue, True), None)) for queue in self.readers}

    def state(self, queue):
        """The length of a queue, and what its consumers have got."""
        reader = self.readers[queue]
        length = self._length(reader.channel, queue)
        if reader.channel.consumer_tags:
            self.connection.process_data_events(0)
        return length, reader.delivered

    def has_all_deliveries(self, queue):
        """Only Phalanx can tell: RabbitMQ's management API lags by seconds."""
        reader = self.readers[queue]
        if not reader.has_room():
            return True
        path = f"queues/{self.broker.vhost}/{queue}?columns=messages_unacknowledged"
        return self.broker.api("GET", path)[1]["messages_unacknowledged"] == len(reader.held)

    def has_all_expired(self):
        return not any(self._length(self.channel, queue) for queue in EXPIRING)

    def dead_letters(self, run):
        """Those that have arrived."""
        self.connection.process_data_events(0)
        return self.dead.get(run, {})

    def end(self):
        for queue, reader in self.readers.items():
            self.channel.queue_delete(queue)
            reader.channel.close()
        for exchange in EXCHANGES:
            self.channel.exchange_delete(exchange)
        for path in self.policies:
            self.broker.api("DELETE", path)

    def _take_dead_letter(self, _, method, properties, body):
        way = tuple((death["queue"], death["reason"]) for death in properties.headers["x-death"])
        run = int(body.split()[0])
        # In Phalanx, dead letters keep the priority of their queue on their way.
        if (run, properties.headers["x-first-death-queue"]) in self.prioritized:
            way += (properties.priority or 0,)
        self.dead.setdefault(run, {}).setdefault(way, []).append(describe(method, properties, body))

    def _open_channel(self):
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    @staticmethod
    def _length(channel, queue):
        return channel.queue_declare(queue, passive=True).method.message_count
