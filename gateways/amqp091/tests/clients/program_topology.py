"""The steps for queues, exchanges, bindings and policies."""

from frame_client import Connection, ConnectionClosed
from pika.spec import Exchange, Queue
from program_generator import EXCHANGES
from program_observer import Observer
from program_state import Declared


class TopologySteps(Observer):
    def __init__(self, host, run):
        super().__init__(host, run)
        self.exchanges = set()
        self.policies = set()

    def queue(self, name, connection=0, auto_delete=False, exclusive=False, durable=True, **options):
        """The options are arguments: `max_length` stands for `x-max-length`."""
        arguments = {"x-" + key.replace("_", "-"): value for key, value in options.items()}
        for key in arguments.keys() & {"x-dead-letter-exchange", "x-dead-letter-routing-key"}:
            arguments[key] = self.named(arguments[key])
        queue = Declared(name, arguments, auto_delete, connection if exclusive else None)
        return self.declare(queue, connection, durable)

    def declare(self, queue, connection, durable=True):
        is_owned = queue.owner is not None
        flags = {"durable": durable and not is_owned, "exclusive": is_owned, "auto_delete": queue.auto_delete}
        declare = Queue.Declare(queue=self.named(queue.name), arguments=queue.arguments, **flags)
        reply = self.host.channel(connection).call(declare)
        if self.state.queues.setdefault(queue.name, queue).is_abandoned:
            self.state.queues[queue.name] = queue
        # RabbitMQ's count of a stream lags. The observer compares the true one after each step.
        return None if queue.is_stream else reply.message_count

    def delete(self, queue, connection=0, **conditions):
        self.affected.add(queue)
        reply = self.host.channel(connection).call(Queue.Delete(queue=self.named(queue), **conditions))
        # RabbitMQ answers 0 for any stream, and Phalanx must give the true number.
        is_untold = self.host.is_original and queue in self.state.streams
        return self.state.queues[queue].length if is_untold else reply.message_count

    def purge(self, queue):
        if queue in self.state.streams:
            return self.try_apart(Queue.Purge(queue=self.named(queue)))
        return self.host.channel().call(Queue.Purge(queue=self.named(queue))).message_count

    def try_apart(self, *methods):
        """RabbitMQ closes the whole connection for what a stream cannot do, so these get one of their own."""
        connection = Connection(self.host.broker)
        with connection.socket:
            channel = connection.channel(lambda _: None)
            try:
                return [channel.call(method).NAME for method in methods]
            except ConnectionClosed as closed:
                return f"the connection is closed with {closed.code}"

    def exchange(self, name, kind, alternate=None):
        arguments = {"alternate-exchange": self.named(alternate)} if alternate else {}
        self.host.channel().call(Exchange.Declare(exchange=self.named(name), type=kind, arguments=arguments))
        self.exchanges.add(name)

    def delete_exchange(self, name, if_unused=False):
        self.host.channel().call(Exchange.Delete(exchange=self.named(name), if_unused=if_unused))
        self.exchanges.discard(name)

    def bind(self, source, destination, key, arguments=None, connection=0):
        method = Exchange.Bind if destination in EXCHANGES else Queue.Bind
        channel = self.host.channel(connection)
        channel.call(method(0, self.named(destination), self.named(source), key, arguments=arguments))

    def unbind(self, source, destination, key, arguments=None):
        method = Exchange.Unbind if destination in EXCHANGES else Queue.Unbind
        self.host.channel().call(method(0, self.named(destination), self.named(source), key, arguments=arguments))

    def policy(self, priority, pattern, **options):
        """Without options, it deletes the policy."""
        broker = self.host.broker
        path = f"policies/{broker.vhost}/{priority}"
        self.policies.add(path)
        self.affected.update(self.state.queues)
        self.state.has_limiting_policy |= any("max_length" in key for key in options)
        definition = {key.replace("_", "-"): value for key, value in options.items()}
        body = {"pattern": f"^{self.run}.{pattern}$", "priority": priority, "definition": definition}
        return (broker.api("PUT", path, body) if definition else broker.api("DELETE", path))[0]
