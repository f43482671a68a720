"""A synchronous client of AMQP 1.0 on Proton's engine.

Proton's blocking client grants credit by itself, and writes frames in another order than that of the calls.
"""

import itertools
import time

import proton
from frame_client import Refused, Wire
from proton import Endpoint


class LinkConnection(Wire):
    def __init__(self, broker):
        super().__init__(broker.port)
        self.names = map(str, itertools.count())
        self.links = []
        self.endpoint = proton.Connection()
        self.endpoint.container = broker.vhost
        self.endpoint.hostname = f"vhost:{broker.vhost}"
        self.endpoint.user, self.endpoint.password = broker.login
        self._transport = proton.Transport()
        sasl = self._transport.sasl()
        sasl.allow_insecure_mechs = True
        sasl.allowed_mechs("PLAIN")
        self._transport.bind(self.endpoint)
        self.endpoint.open()
        self.wait(lambda: self.endpoint.state & Endpoint.REMOTE_ACTIVE)

    def flush(self):
        """Also sends an empty frame if the broker's idle timeout needs one."""
        self._transport.tick(time.monotonic())
        while (size := self._transport.pending()) > 0:
            self.socket.sendall(self._transport.peek(size))
            self._transport.pop(size)

    def wait(self, condition):
        self.flush()
        super().wait(condition)

    def close(self):
        with self.socket:
            self.endpoint.close()
            self.wait(lambda: self.endpoint.state & Endpoint.REMOTE_CLOSED)
        self._transport.unbind()

    def _receive(self, data):
        while data and (size := self._transport.capacity()) > 0:
            self._transport.push(data[:size])
            data = data[size:]
        if condition := self._transport.condition or self.endpoint.remote_condition:
            raise ConnectionError(str(condition))
        for link in self.links:
            link.read()
        self.flush()


class Link:
    """Each has a session of its own, because RabbitMQ ends the session for some errors of a link."""

    def __init__(self, connection, address, listener=None, properties=None, filters=None):
        """With a `listener`, which gets each delivery and its message, it is a receiver."""
        self.connection = connection
        self._listener = listener
        self._session = connection.endpoint.session()
        self._session.open()
        self._link = link = (self._session.receiver if listener else self._session.sender)(next(connection.names))
        (link.source if listener else link.target).address = address
        link.snd_settle_mode = link.SND_UNSETTLED
        link.properties = properties
        if filters:
            link.source.filter.put_dict(filters)
        link.open()
        connection.links.append(self)
        self._wait(lambda: link.remote_source.address if listener else link.credit)

    @property
    def ended_by(self):
        for endpoint in self._link, self._session:
            if endpoint.state & Endpoint.REMOTE_CLOSED:
                return str(endpoint.remote_condition.name) if endpoint.remote_condition else "closed"
        return None

    def send(self, message):
        """Returns the outcome."""
        delivery = self._link.delivery(next(self.connection.names))
        self._link.stream(bytes(message.encode()))
        self._link.advance()
        self._wait(lambda: delivery.settled)
        outcome = delivery.remote_state.name
        delivery.settle()
        return outcome

    def grant(self, credit, drain):
        self._link.drain_mode = drain
        self._link.flow(credit)
        self._wait(lambda: not (drain and self._link.credit))

    def round_trip(self):
        """Proton cannot ask for an echo, so this attaches a link that ends with the session."""
        self.connection.flush()
        probe = self._session.sender(next(self.connection.names))
        probe.open()
        self.connection.wait(lambda: probe.state & Endpoint.REMOTE_ACTIVE or self.ended_by)

    def detach(self):
        self._link.close()
        self.connection.wait(lambda: self.ended_by)

    def close(self):
        """Ends the session, without a detach."""
        self._session.close()
        self.connection.wait(lambda: self._session.state & Endpoint.REMOTE_CLOSED)
        self.connection.links.remove(self)

    def read(self):
        while self._listener and (delivery := self._link.current) and not delivery.partial:
            message = proton.Message()
            message.decode(self._link.recv(delivery.pending))
            self._link.advance()
            self._listener(delivery, message)

    def _wait(self, condition):
        self.connection.wait(lambda: condition() or self.ended_by)
        if not condition():
            raise Refused(self.ended_by)
