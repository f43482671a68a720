"""The steps for queues, exchanges, bindings and policies."""

from pika.spec import Exchange, Queue
from program_generator import EXCHANGES
from program_observer import Observer
from program_state import Declared


class TopologySteps(Observer):
    def __init__(self, host, run):
        super().__init__(host, run)
        self.exchanges = set()
        self.policies = set()

    def queue(self, name, connection=0, auto_delete=False, exclusive=False, **options):
        """The options are arguments: `max_length` stands for `x-max-length`."""
        arguments = {"x-" + key.replace("_", "-"): value for key, value in options.items()}
        for key in arguments.keys() & {"x-dead-letter-exchange", "x-dead-letter-routing-key"}:
            arguments[key] = self.named(arguments[key])
        return self.declare(Declared(name, arguments, auto_delete, connection if exclusive else None), connection)

    def declare(self, queue, connection):
        flags = {"durable": queue.owner is None, "exclusive": queue.owner is not None, "auto_delete": queue.auto_delete}
        declare = Queue.Declare(queue=self.named(queue.name), arguments=queue.arguments, **flags)
        reply = self.host.channel(connection).call(declare)
        if self.state.queues.setdefault(queue.name, queue).is_abandoned:
            self.state.queues[queue.name] = queue
        return reply.message_count

    def delete(self, queue, connection=0, **conditions):
        self.affected.add(queue)
        return self.host.channel(connection).call(Queue.Delete(queue=self.named(queue), **conditions)).message_count

    def purge(self, queue):
        return self.host.channel().call(Queue.Purge(queue=self.named(queue))).message_count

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
