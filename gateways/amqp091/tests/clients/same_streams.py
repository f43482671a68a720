"""A seeded program on streams, whose outcomes are the same on RabbitMQ and Phalanx."""

import random

import pika
from phalanx_harness import wait_until
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker
from proton import Described, symbol, ulong
from proton.reactor import Filter
from proton_client import Client

STREAM = {"x-queue-type": "stream"}
VALUES = ["red", "green", None]
#: Each closes its channel or its connection.
MISTAKES = {
    "get": lambda channel, name: channel.basic_get(name),
    "purge": lambda channel, name: channel.queue_purge(name),
    "no prefetch": lambda channel, name: channel.basic_consume(name, print),
    "no ack": lambda channel, name: consume(channel, name, {}, 1, auto_ack=True),
    "other type": lambda channel, name: channel.queue_declare(name, durable=True),
    "transient": lambda channel, name: channel.queue_declare(f"{name}-2", arguments=STREAM),
    "with a ttl": lambda channel, name: channel.queue_declare(
        f"{name}-2", durable=True, arguments=STREAM | {"x-message-ttl": 5}
    ),
    "bad age": lambda channel, name: channel.queue_declare(
        f"{name}-2", durable=True, arguments=STREAM | {"x-max-age": "5"}
    ),
}


def consume(channel, name, arguments, prefetch, auto_ack=False):
    """The list that gets the deliveries."""
    deliveries = []
    channel.basic_qos(prefetch_count=prefetch)
    channel.basic_consume(name, lambda _, *delivery: deliveries.append(delivery), auto_ack, arguments=arguments)
    return deliveries


class Program:
    """Each message is confirmed before the next, so that RabbitMQ's chunks and filters are exact too."""

    def __init__(self, nodes, seed):
        self.draw = random.Random(seed)
        self.nodes = nodes
        self.name = f"stream-{seed}"
        self.values = []

    def run(self):
        with self.nodes[0].connect() as connection:
            self.writer = connection.channel()
            self.writer.queue_declare(self.name, durable=True, arguments=STREAM)
            self.writer.queue_bind(self.name, "amq.topic", f"{self.name}.#")
            self.writer.confirm_delivery()
            self.publish()
            steps = [self.publish, self.publish_by_link, self.read, self.read, self.read_by_link, self.make_mistake]
            outcomes = [(step.__name__, step()) for step in self.draw.choices(steps, k=8)]
            self.writer.queue_delete(self.name)
        return outcomes

    def node(self):
        return self.nodes[self.draw.randrange(6) % len(self.nodes)]

    def publish(self, values=None):
        for value in values or self.draw.choices(VALUES, k=self.draw.randint(1, 6)):
            headers = {"x-stream-filter-value": value} if value else {"number": len(self.values)}
            properties = pika.BasicProperties(headers=headers, priority=self.draw.choice([None, 7]), expiration="1")
            exchange, key = self.draw.choice([("", self.name), ("amq.topic", f"{self.name}.a")])
            self.writer.basic_publish(exchange, key, str(len(self.values)).encode(), properties)
            self.values.append(value)

    def publish_by_link(self):
        value = self.draw.choice(VALUES)
        annotations = {symbol("x-stream-filter-value"): value} if value else None
        with Client(self.node()) as client:
            outcome = client.send(f"/queues/{self.name}", str(len(self.values)).encode(), annotations=annotations)
        self.values.append(value)
        return outcome

    def draw_request(self):
        """A start and a filter."""
        start = self.draw.choice(["first", "last", "next", "1h", self.draw.randint(0, len(self.values))])
        return start, self.draw.choice([None, None, ["red"], ["red", "green"]]), self.draw.random() < 0.5

    def publish_last(self):
        """Publishes a message that passes every filter, and returns its body."""
        self.publish(["red"])
        return str(len(self.values) - 1).encode()

    def read(self):
        start, values, takes_others = self.draw_request()
        arguments = {"x-stream-offset": start}
        if values:
            arguments |= {"x-stream-filter": values, "x-stream-match-unfiltered": takes_others}
        seen = []
        with self.node().connect() as connection:
            channel = connection.channel()
            deliveries = consume(channel, self.name, arguments, self.draw.randint(1, 4))
            settle = self.draw.choice([channel.basic_ack, channel.basic_nack, channel.basic_reject])
            # RabbitMQ confirms a consumer before it has found its start.
            channel.queue_declare(self.name, passive=True)
            last = self.publish_last()
            while not seen or seen[-1][0] != last:
                wait_until("a delivery has come", lambda: connection.process_data_events(0.01) or deliveries)
                method, properties, body = deliveries.pop(0)
                fields = properties.headers, properties.priority, properties.expiration
                seen.append((body, method.exchange, method.routing_key, method.redelivered, *fields))
                settle(method.delivery_tag)
        return arguments, seen

    def read_by_link(self):
        start, values, takes_others = self.draw_request()
        filters = {"rabbitmq:stream-offset-spec": start if isinstance(start, str) else ulong(start)}
        if values:
            filters |= {"rabbitmq:stream-filter": values, "rabbitmq:stream-match-unfiltered": takes_others}
        options = Filter({symbol(name): Described(symbol(name), value) for name, value in filters.items()})
        seen = []
        with Client(self.node()) as client:
            receiver = client.create_receiver(
                self.draw.choice([f"/queues/{self.name}", self.name]), credit=2, options=options
            )
            last = self.publish_last()
            while not seen or seen[-1][0] != last:
                message = receiver.receive()
                seen.append((bytes(message.body), dict(message.annotations)))
                receiver.accept()
        return filters, seen

    def make_mistake(self):
        name = self.draw.choice(list(MISTAKES))
        connection = self.node().connect()
        try:
            MISTAKES[name](connection.channel(), self.name)
        except (ChannelClosedByBroker, ConnectionClosedByBroker) as closed:
            return name, closed.reply_code
        finally:
            if connection.is_open:
                connection.close()
        return name, "accepted"
