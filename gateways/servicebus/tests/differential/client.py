"""The messaging operations of Service Bus. Microsoft's SDK for Python has no transactions."""

import time
from dataclasses import dataclass, field
from uuid import UUID

import connection as amqp
from codec import array_of_one, decode_sections, encode_sections, int32, long, padded, symbol, timestamp, ubyte
from connection import SOURCE, TARGET, Connection, Link, Refused

HEADER, ANNOTATIONS, PROPERTIES, APPLICATION, DATA, VALUE = 0x70, 0x72, 0x73, 0x74, 0x75, 0x77
SESSION_FILTER = "com.microsoft:session-filter"
STATES = ["active", "deferred", "scheduled"]
#: The service spells "defered" so.
STATUSES = {"complete": "completed", "abandon": "abandoned", "defer": "defered", "dead_letter": "suspended"}
PEEK_COUNT = 100
RESPONSE_COUNT_MAX = 100_000


@dataclass(eq=False)
class Delivery:
    #: The label, and the name of the rule whose action has made this copy.
    key: tuple
    size: int = 0
    session: str | None = None
    properties: dict = field(default_factory=dict)
    failure_count: int = 0
    sequence: int = 0
    state: str = "active"
    token: UUID | None = field(default=None, repr=False)
    link: Link | None = field(default=None, repr=False)
    #: Without one, it is settled by its token.
    delivery_id: int | None = field(default=None, repr=False)


def delivery_of(payload, *lock):
    sections = decode_sections(payload)
    properties = sections.get(APPLICATION, {})
    return Delivery(
        (sections[DATA].rstrip(b".").decode(), properties.get("RuleName")),
        len(sections[DATA]),
        padded(sections[PROPERTIES])[10],
        properties,
        padded(sections.get(HEADER, []))[4] or 0,
        sections[ANNOTATIONS]["x-opt-sequence-number"],
        STATES[sections[ANNOTATIONS].get("x-opt-message-state", 0)],
        *lock,
    )


def path_of(prefix, name):
    """A program writes `t/s` for a subscription, and adds `!` for a dead-letter queue."""
    return f"{prefix}-{name}".replace("/", "/Subscriptions/").replace("!", "/$DeadLetterQueue")


class Client:
    def __init__(self, port, prefix, tick_s):
        self.port = port
        self.connection = Connection(port)
        self.prefix = prefix
        self.tick_s = tick_s
        #: By entity and purpose. The purpose of a session's receiver is the session's id.
        self.links = {}

    def reconnect(self):
        self.connection.close()
        for link in self.connection.links:
            link.error = ["the connection is lost"]
        self.connection = Connection(self.port)
        self.links.clear()

    def detach(self, name, purpose=None):
        for key in [key for key in self.links if key[0] == name and purpose in (None, key[1])]:
            self.connection.detach(self.links.pop(key))

    def send(self, name, message, transaction=None):
        link = self._link(name, "send", None, (TARGET, [path_of(self.prefix, name)]))
        self.connection.send(link, self._encode(message), transaction)

    def schedule(self, name, message):
        entry = {"message-id": message.id, "session-id": message.session, "message": self._encode(message)}
        return self.request(name, "schedule-message", {"messages": [entry]})["sequence-numbers"][0]

    def cancel(self, name, sequence):
        self.request(name, "cancel-scheduled-message", {"sequence-numbers": array_of_one(long(sequence))})

    def accept(self, name, session):
        """Locks a session, or with `None` the next one. Returns its id."""
        source = SOURCE, [path_of(self.prefix, name), *[None] * 6, {symbol(SESSION_FILTER): session}]
        link = self.connection.attach(source, (TARGET, []), receives=True)
        session = link.terminus[1][7][SESSION_FILTER]
        self.links[name, session] = link
        return session

    def receive(self, name, count, session=None, deletes=False):
        purpose = session or ("delete" if deletes else "lock")
        link = self._link(name, purpose, (SOURCE, [path_of(self.prefix, name)]), (TARGET, []), True, deletes)
        return [
            delivery_of(payload, None if deletes else UUID(bytes_le=tag), link, delivery_id)
            for delivery_id, tag, payload in self.connection.drain(link, count)
        ]

    def receive_deferred(self, name, sequence, session):
        body = {"sequence-numbers": array_of_one(long(sequence)), "receiver-settle-mode": ubyte(1)}
        entries = self.request(name, "receive-by-sequence-number", body, session).get("messages", [])
        return [delivery_of(entry["message"], entry["lock-token"]) for entry in entries]

    def peek(self, name):
        seen = []
        while True:
            start = seen[-1].sequence + 1 if seen else 0
            body = {"from-sequence-number": long(start), "message-count": int32(PEEK_COUNT)}
            if not (entries := self.request(name, "peek-message", body).get("messages")):
                return seen
            seen += [delivery_of(entry["message"]) for entry in entries]
            assert seen[-1].sequence >= start, seen

    def settle(self, name, delivery, outcome, properties, session, transaction=None):
        if delivery.delivery_id is None or delivery.link.error:
            body = {"disposition-status": STATUSES[outcome], "lock-tokens": array_of_one(delivery.token)}
            body |= {"properties-to-modify": properties} if properties else {}
            body |= {"deadletter-reason": "asked"} if outcome == "dead_letter" else {}
            self.request(name, "update-disposition", body, session, transaction)
            return
        fields = {symbol(key): value for key, value in properties.items()}
        error = [symbol("com.microsoft:dead-letter"), None, {symbol("DeadLetterReason"): "asked"} | fields]
        states = {
            "complete": (amqp.ACCEPTED, []),
            "abandon": (amqp.MODIFIED, [True, False, fields]),
            "defer": (amqp.MODIFIED, [True, True, fields]),
            "dead_letter": (amqp.REJECTED, [(amqp.ERROR, error)]),
        }
        delivery_id, delivery.delivery_id = delivery.delivery_id, None
        self.connection.settle(delivery.link, delivery_id, states[outcome], transaction)

    def renew(self, name, delivery):
        self.request(name, "renew-lock", {"lock-tokens": array_of_one(delivery.token)})

    def declare(self):
        return self._coordinate((amqp.DECLARE, []))[0]

    def discharge(self, transaction, commits):
        self._coordinate((amqp.DISCHARGE, [transaction, not commits]))

    def request(self, name, operation, body, session=None, transaction=None):
        """An operation of service-bus-amqp-request-response.md."""
        node = f"{path_of(self.prefix, name)}/$management"
        requests = self._link(name, "request", (SOURCE, [name]), (TARGET, [node]))
        responses = self._link(name, "response", (SOURCE, [node]), (TARGET, [name]), True, True)
        if not responses.credit:
            self.connection.grant(responses, RESPONSE_COUNT_MAX)
        properties = {"operation": f"com.microsoft:{operation}"}
        if receiver := self.links.get((name, session or "lock")):
            properties["associated-link-name"] = str(receiver.handle)
        sections = {
            PROPERTIES: [str(self.connection.next_delivery_id), None, None, None, name],
            APPLICATION: properties,
            VALUE: body | ({"session-id": session} if session else {}),
        }
        self.connection.send(requests, encode_sections(sections), transaction)
        response = decode_sections(self.connection.take(responses)[2])
        status = response[APPLICATION]
        if status["statusCode"] >= 300:
            raise Refused(status.get("errorCondition"), status.get("statusDescription"))
        return response.get(VALUE) or {}

    def _coordinate(self, command):
        link = self._link("", "coordinate", None, (amqp.COORDINATOR, []))
        return self.connection.send(link, encode_sections({VALUE: command}))

    def _link(self, name, purpose, source, *arguments):
        if (name, purpose) not in self.links:
            self.links[name, purpose] = self.connection.attach(source or (SOURCE, []), *arguments)
        return self.links[name, purpose]

    def _encode(self, message):
        due = {symbol("x-opt-scheduled-enqueue-time"): timestamp(time.time() + message.delay * self.tick_s)}
        sections = {
            HEADER: [True, None, message.ttl and message.ttl * self.tick_s * 1000],
            ANNOTATIONS: due if message.delay else {},
            PROPERTIES: [message.id, *[None] * 9, message.session],
            APPLICATION: {"colour": message.colour},
            DATA: message.label.encode().ljust(message.size, b"."),
        }
        return encode_sections(sections)
