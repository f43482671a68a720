"""Carries out the steps of `programs.py` on one broker. Each returns what a client can see of its outcome."""

import itertools
from contextlib import suppress

import pika
from phalanx_harness import wait_until
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError
from programs import BODY_BYTES, DEAD_LETTER_KEY, EXCHANGES, QUEUES

#: They outlast the programs, which leave them empty.
EXPIRING = {"brief": {"x-message-ttl": 5}, "timed": {}}


def declare_shared(broker):
    with broker.connect() as connection:
        channel = connection.channel()
        for queue, arguments in {**EXPIRING, "dead": {}}.items():
            channel.queue_declare(queue, durable=True, arguments=arguments | {"x-dead-letter-exchange": "to-dead"})
            channel.exchange_declare(f"to-{queue}", "fanout")
            channel.queue_bind(queue, f"to-{queue}")


def describe(method, properties, body):
    fields = {name: value for name, value in vars(properties).items() if value not in (None, {})}
    for death in fields.get("headers", {}).get("x-death", []):
        del death["time"]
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
        #: The numbers of the messages that were requeued, and have not come again.
        self.returned = set()

    def take(self, method, properties, body, is_held=True):
        message = describe(method, properties, body)
        self.returned.discard(message[0])
        if is_held:
            self.held[method.delivery_tag] = message[0], (getattr(method, "consumer_tag", ""), properties.priority)
        return message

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
    def __init__(self, broker, run):
        """`run` tells this session's messages from late dead letters of an earlier one."""
        self.broker = broker
        self.run = run
        self.connection = broker.connect()
        self._open_channel()
        self.readers = {}
        self.numbers = itertools.count()
        self.policies = set()
        self.dead = {}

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

    def exchange(self, name, kind, arguments):
        self.channel.exchange_declare(name, kind, arguments=arguments)

    def delete_exchange(self, name, if_unused):
        self.channel.exchange_delete(name, if_unused)

    def policy(self, priority, pattern, definition):
        """An empty definition deletes the policy."""
        path = f"policies/%2F/{priority}"
        self.policies.add(path)
        body = {"pattern": f"^{pattern}$", "priority": priority, "definition": definition}
        return (self.broker.api("PUT", path, body) if definition else self.broker.api("DELETE", path))[0]

    def bind(self, source, destination, key, arguments):
        bind = self.channel.exchange_bind if destination in EXCHANGES else self.channel.queue_bind
        bind(destination, source, key, arguments)

    def unbind(self, source, destination, key, arguments):
        unbind = self.channel.exchange_unbind if destination in EXCHANGES else self.channel.queue_unbind
        unbind(destination, source, key, arguments)

    def publish(self, exchange, key, properties):
        body = f"{self.run} {next(self.numbers)}".ljust(BODY_BYTES)
        self.channel.basic_publish(exchange, key, body, pika.BasicProperties(**properties), mandatory=True)

    def get(self, queue, auto_ack):
        reader = self.readers[queue]
        method, properties, body = reader.channel.basic_get(queue, auto_ack)
        return method and (method.message_count, reader.take(method, properties, body, not auto_ack))

    def consume(self, queue, prefetch):
        reader = self.readers[queue]
        # Which of several consumers gets a message is not promised.
        if not reader.channel.consumer_tags:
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

    def state(self):
        """The length of each queue, and what its consumers have got."""
        lengths = {queue: self._length(reader.channel, queue) for queue, reader in self.readers.items()}
        self.connection.process_data_events(0)
        return lengths, {queue: reader.delivered for queue, reader in self.readers.items()}

    def has_all_deliveries(self):
        """Only Phalanx can tell: RabbitMQ's management API lags by seconds."""
        self.connection.process_data_events(0)
        return all(
            self.broker.api("GET", f"queues/%2F/{queue}")[1]["messages_unacknowledged"] == len(reader.held)
            for queue, reader in self.readers.items()
            if reader.channel.consumer_tags
        )

    def dead_letters(self):
        """Those that have arrived, by the way that they took. Only on one way is their order promised."""
        wait_until("all has expired", lambda: not any(self._length(self.channel, queue) for queue in EXPIRING))
        while (message := self.channel.basic_get("dead", auto_ack=True))[0]:
            if int(message[2].split()[0]) == self.run:
                way = tuple((death["queue"], death["reason"]) for death in message[1].headers["x-death"])
                self.dead.setdefault(way, []).append(describe(*message))
        return self.dead

    def close(self):
        for queue in QUEUES:
            self.channel.queue_delete(queue)
        for exchange in EXCHANGES:
            self.channel.exchange_delete(exchange)
        for path in self.policies:
            self.broker.api("DELETE", path)
        self.connection.close()

    def _open_channel(self):
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    @staticmethod
    def _length(channel, queue):
        return channel.queue_declare(queue, passive=True).method.message_count
