"""A synchronous client of AMQP 0-9-1 on pika's codec.

pika's own connections have no timeout for a call, and reject deliveries by themselves at a cancel.
"""

import itertools
import select
import socket
from collections import deque

from phalanx_harness import TIMEOUT_S
from pika import frame, spec

FRAME_OVERHEAD_BYTES = 8
READ_BYTES = 65_536
ERRORS = {403: "ACCESS_REFUSED", 404: "NOT_FOUND", 405: "RESOURCE_LOCKED", 406: "PRECONDITION_FAILED"}


class Refused(Exception):
    """The broker has ended a channel or a link. The argument is the name of its error."""


class ConnectionClosed(ConnectionError):
    def __init__(self, method):
        super().__init__(method.reply_text)
        self.code = method.reply_code


class Wire:
    """A socket whose input goes to the `_receive` of a subclass."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._readable = select.poll()
        self._readable.register(self.socket, select.POLLIN)

    def wait(self, condition):
        while not condition():
            if not (data := self.socket.recv(READ_BYTES)):
                raise ConnectionError("the broker has closed the socket")
            self._receive(data)

    def poll(self):
        """Reads what has arrived."""
        self.wait(lambda: not self._readable.poll(0))


class Connection(Wire):
    def __init__(self, broker):
        super().__init__(broker.port)
        self._input = bytearray()
        self._control = Channel(self, 0, None)
        self.channels = {0: self._control}
        self.socket.sendall(frame.ProtocolHeader().marshal())
        self._control.reply()
        properties = {"capabilities": {"consumer_cancel_notify": True}}
        tune = self._control.call(spec.Connection.StartOk(properties, response="\0".join(["", *broker.login])))
        self.payload_bytes_max = tune.frame_max - FRAME_OVERHEAD_BYTES
        self._numbers = itertools.cycle(range(1, tune.channel_max + 1))
        self._control.send(spec.Connection.TuneOk(tune.channel_max, tune.frame_max, 0))
        self._control.call(spec.Connection.Open(broker.vhost))

    def channel(self, listener=None):
        """`listener` gets each `basic.deliver` and `basic.cancel`."""
        number = next(number for number in self._numbers if number not in self.channels)
        channel = self.channels[number] = Channel(self, number, listener)
        channel.call(spec.Channel.Open())
        return channel

    def poll(self):
        """Also waits for the rest of a message. A body of 16 MiB fills the socket's buffers many times."""
        self.wait(lambda: not (self._readable.poll(0) or self._is_amid_message()))

    def close(self):
        with self.socket:
            self._control.call(spec.Connection.Close(200, "", 0, 0))
        for channel in self.channels.values():
            channel.ended_by = "closed"

    def _is_amid_message(self):
        return self._input or any(channel.missing_bytes != 0 for channel in self.channels.values())

    def _receive(self, data):
        self._input += data
        while len(self._input) >= (size := int.from_bytes(self._input[3:7]) + FRAME_OVERHEAD_BYTES):
            _, received = frame.decode_frame(bytes(self._input[:size]))
            del self._input[:size]
            self.channels[received.channel_number].receive(received)


class Channel:
    """A method with content has it in the further attributes `properties` and `body`."""

    def __init__(self, connection, number, listener):
        self.connection = connection
        self.ended_by = None
        #: What the present method still lacks of its body. `None`: its header has not arrived.
        self.missing_bytes = 0
        self._number = number
        self._listener = listener
        self._replies = deque()
        self._returns = []

    def send(self, method, properties=None, body=b""):
        frames = [frame.Method(self._number, method)]
        if properties:
            size = self.connection.payload_bytes_max
            frames.append(frame.Header(self._number, len(body), properties))
            frames += [frame.Body(self._number, body[at : at + size]) for at in range(0, len(body), size)]
        self.connection.socket.sendall(b"".join(each.marshal() for each in frames))

    def reply(self):
        self.connection.wait(lambda: self._replies or self.ended_by)
        if not self._replies:
            raise Refused(self.ended_by)
        return self._replies.popleft()

    def call(self, method, *content):
        if not self.ended_by:
            self.send(method, *content)
        return self.reply()

    def take_returns(self):
        returns, self._returns = self._returns, []
        return returns

    def close(self):
        if not self.ended_by:
            self.call(spec.Channel.Close(200, "", 0, 0))
            self._end("closed")

    def receive(self, received):
        if isinstance(received, frame.Method):
            self._method = received.method
            self.missing_bytes = None if spec.has_content(received.method.INDEX) else 0
        elif isinstance(received, frame.Header):
            self._method.properties = received.properties
            self._method.body = bytearray()
            self.missing_bytes = received.body_size
        else:
            self._method.body += received.fragment
            self.missing_bytes -= len(received.fragment)
        if self.missing_bytes == 0:
            self._dispatch(self._method)

    def _dispatch(self, method):
        if isinstance(method, spec.Connection.Close):
            raise ConnectionClosed(method)
        if isinstance(method, spec.Channel.Close):
            self.send(spec.Channel.CloseOk())
            self._end(ERRORS.get(method.reply_code, method.reply_code))
        elif isinstance(method, (spec.Basic.Deliver, spec.Basic.Cancel)):
            self._listener(method)
        elif isinstance(method, spec.Basic.Return):
            self._returns.append(method)
        else:
            self._replies.append(method)

    def _end(self, reason):
        self.ended_by = reason
        del self.connection.channels[self._number]
