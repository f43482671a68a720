"""A virtual host in which one program runs after the other, with what is too costly to make for each."""

from frame_client import Connection
from link_client import LinkConnection
from phalanx_harness import wait_until
from pika.spec import Basic, Confirm, Exchange, Queue
from program_messages import OFFSET, describe

#: They outlast the programs, which leave them empty.
EXPIRING = {"brief": {"x-message-ttl": 5}, "timed": {}}
PREFETCH_MAX = 65_535


class Host:
    def __init__(self, broker, is_original):
        assert broker.api("PUT", f"vhosts/{broker.vhost}")[0] == 201
        self.broker = broker
        self.is_original = is_original
        #: By number, and that of AMQP 1.0 under `links`.
        self.connections = {}
        self._channels = {}
        #: By run.
        self.dead_letters = {}
        self._channel = Connection(broker).channel(self._take_dead_letter)
        call = self._channel.call
        for queue, arguments in {**EXPIRING, "dead": {}}.items():
            call(Queue.Declare(queue=queue, durable=True, arguments=arguments | {"x-dead-letter-exchange": "to-dead"}))
            call(Exchange.Declare(exchange=f"to-{queue}", type="fanout"))
            call(Queue.Bind(queue=queue, exchange=f"to-{queue}"))
        call(Exchange.Declare(exchange="by-key", type="topic"))
        for pattern in ["red.#", "*.b"]:
            call(Queue.Bind(queue="dead", exchange="by-key", routing_key=pattern))
        call(Exchange.Declare(exchange="to-stream", type="fanout"))
        call(Basic.Consume(queue="dead", no_ack=True))
        if is_original:
            call(Queue.Declare(queue="fence", durable=True, arguments={"x-queue-type": "quorum"}))

    def connection(self, name):
        if name not in self.connections:
            self.connections[name] = (LinkConnection if name == "links" else Connection)(self.broker)
        return self.connections[name]

    def channel(self, connection=0):
        """A channel with confirms. It holds no deliveries, so an error on it changes no queue."""
        if connection not in self._channels or self._channels[connection].ended_by:
            self._channels[connection] = self.connection(connection).channel()
            self._channels[connection].call(Confirm.Select())
        return self._channels[connection]

    def reconnect(self):
        """Replaces all connections. RabbitMQ confirms their end, and Phalanx's node is gone."""
        for connection in self._channel.connection, *self.connections.values():
            connection.close() if self.is_original else connection.socket.close()
        self.connections.clear()
        self._channels.clear()
        self._channel = Connection(self.broker).channel(self._take_dead_letter)
        self._channel.call(Basic.Consume(queue="dead", no_ack=True))

    def await_quorum_queues(self):
        """RabbitMQ's quorum queues share one log, so this command is written after all earlier ones."""
        self._channel.call(Basic.Get(queue="fence", no_ack=True))

    def stream_length(self, name, has_messages):
        """Also brings a stream of RabbitMQ to rest, unless it seems empty.

        A new consumer gets nothing until the stream's writer has finished its earlier work.
        """
        deliveries = []
        channel = self._channel.connection.channel(deliveries.append)
        channel.call(Basic.Qos(prefetch_count=PREFETCH_MAX))
        channel.call(Basic.Consume(queue=name, arguments={OFFSET: "last"}))
        channel.connection.wait(lambda: deliveries or not has_messages)
        for _ in range(2):
            channel.call(Queue.Declare(queue="dead", passive=True))
        channel.close()
        return deliveries[-1].properties.headers[OFFSET] + 1 if deliveries else 0

    def await_dead_letters(self):
        for queue in [*EXPIRING, "dead"]:
            declare = Queue.Declare(queue=queue, passive=True)
            wait_until(f"{queue} is empty", lambda: not self._channel.call(declare).message_count)
        # RabbitMQ counts ahead of a waiting letter, and a channel replies ahead of a waiting delivery.
        for _ in range(2):
            self._channel.call(declare)

    def keep_alive(self):
        """The connections of 0-9-1 have no heartbeats."""
        if links := self.connections.get("links"):
            links.flush()

    def poll(self):
        for connection in self._channel.connection, *self.connections.values():
            connection.poll()

    def close(self):
        for connection in self._channel.connection, *self.connections.values():
            connection.socket.close()

    def _take_dead_letter(self, method):
        message = describe(method)
        self.dead_letters.setdefault(message["run"], []).append(message)
