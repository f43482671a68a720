"""RabbitMQ, through pika and the management API. Its topics are exchanges."""

from __future__ import annotations

import re
import time
import uuid
from typing import Any

import pika
import requests
from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError

NOT_FOUND = 404


class WithoutEffect(Exception):
    """A policy is stored, but the response warns that it does not apply. A pattern cannot be refused for one queue."""


def definition(settings: Settings) -> dict[str, Any]:
    """The keys of a policy. With `x-` before them, they are the arguments of a queue."""
    keys: dict[str, Any] = {}
    if "ttl" in settings:
        keys["message-ttl"] = settings["ttl"] * 1000
    if "length" in settings:
        keys["max-length"] = settings["length"]
    if "dead_letter" in settings:
        keys |= {"dead-letter-exchange": "", "dead-letter-routing-key": settings["dead_letter"]}
    return keys


class RabbitMq(Adapter):
    protocol = "RabbitMQ"
    _channel: Any = None

    @property
    def channel(self) -> Any:
        """A refusal closes a channel, so this may be a new one."""
        if self._channel is None or not self._channel.is_open:
            self._channel = self._connect().channel()
            self._channel.confirm_delivery()
        return self._channel

    def reason(self, error: Exception) -> str | None:
        if isinstance(error, ChannelClosedByBroker):
            return str(error.reply_text)
        if isinstance(error, requests.HTTPError) and error.response is not None and error.response.status_code < 500:
            return str(error.response.text)
        if isinstance(error, WithoutEffect):
            return str(error)
        # These frames have no room for a text.
        if isinstance(error, NackError | UnroutableError):
            return "the message was nacked or returned"
        return None

    def fields(self, body: str) -> Fields:
        return {"message_id": f"id-{body[:40]}", "app_id": "shop", "count": 5, "table": {"weight": 3}}

    def _connect(self) -> Any:
        """Each channel has its own connection, because pika raises the refusal of one in the calls of the others."""
        options = f"heartbeat=0&socket_timeout={CALL_S}&stack_timeout={CALL_S}"
        parameters = pika.URLParameters(f"amqp://{self.node.listeners['amqp']}/%2F?{options}")
        return self.cleanup.enter_context(pika.BlockingConnection(parameters))

    def _is_found(self, declare: Any, name: str) -> bool:
        try:
            declare(name, passive=True)
        except ChannelClosedByBroker as error:
            if error.reply_code != NOT_FOUND:
                raise
            return False
        return True

    def _publish(self, exchange: str, key: str, body: str, **options: Any) -> None:
        headers = self.fields(body)
        options |= {key: headers.pop(key) for key in ("message_id", "app_id")}
        properties = pika.BasicProperties(headers=headers, content_type="text/plain", **options)
        self.channel.basic_publish(exchange, key, body, properties, mandatory=not exchange)

    def _receiver(self, queue: str, is_rejecting: bool = False) -> Receiver:
        channel = self._connect().channel()
        arrived: list[tuple[Any, Any, bytes]] = []
        channel.basic_consume(queue, lambda _, *delivery: arrived.append(delivery))

        def take() -> list[Received]:
            deadline = time.monotonic() + POLL_S
            while not arrived and time.monotonic() < deadline:
                channel.connection.process_data_events(POLL_S)
            taken = []
            while arrived:
                method, properties, body = arrived.pop(0)
                if is_rejecting:
                    channel.basic_reject(method.delivery_tag, requeue=False)
                else:
                    channel.basic_ack(method.delivery_tag)
                found = vars(properties) | (properties.headers or {})
                taken.append(Received(body.decode(), {key: found.get(key) for key in self.fields("")}))
            return taken

        return Receiver(take, channel.close)


class RabbitMqQueues(RabbitMq, Queues):
    settings = ("ttl", "length", "dead_letter")
    sends_priority = drops_oldest = dead_letters_expired = True

    def create(self, name: str, settings: Settings) -> None:
        arguments = {f"x-{key}": value for key, value in definition(settings).items()}
        self.channel.queue_declare(name, durable=True, arguments=arguments)

    def change(self, name: str, settings: Settings) -> None:
        """Arguments are fixed, so RabbitMQ changes a queue by a policy."""
        policy = {"pattern": f"^{re.escape(name)}$", "apply-to": "queues", "definition": definition(settings)}
        if warning := self._manage("PUT", f"policies/%2F/{name}", policy).headers.get("Warning"):
            raise WithoutEffect(warning)

    def describe(self, name: str) -> Settings:
        queue = self._manage("GET", f"queues/%2F/{name}").json()
        arguments = {key.removeprefix("x-"): value for key, value in queue["arguments"].items()}
        keys = (queue.get("effective_policy_definition") or {}) | arguments
        return {
            "ttl": keys.get("message-ttl", 0) / 1000,
            "length": keys.get("max-length"),
            "dead_letter": keys.get("dead-letter-routing-key"),
        }

    def exists(self, name: str) -> bool:
        return self._is_found(self.channel.queue_declare, name)

    def delete(self, name: str) -> None:
        self.channel.queue_delete(name)

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self._publish("", name, body, priority=priority)

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        self._publish("", name, body, expiration=str(ttl_s * 1000))
        return True

    def receiver(self, name: str) -> Receiver:
        return self._receiver(name)

    def rejecter(self, name: str) -> Receiver:
        return self._receiver(name, is_rejecting=True)

    def _manage(self, method: str, path: str, body: Any = None) -> Any:
        url = f"http://{self.node.listeners['amqp-management']}/api/{path}"
        response = requests.request(method, url, json=body, auth=("guest", "guest"), timeout=CALL_S)
        response.raise_for_status()
        return response


class Exchanges(RabbitMq, Topics):
    realm = "exchanges"
    lacks = dict.fromkeys(["change", "describe"], "An exchange has none of the judge's settings.")

    def create(self, name: str, settings: Settings) -> None:
        self.channel.exchange_declare(name, "fanout", durable=True)

    def exists(self, name: str) -> bool:
        return self._is_found(self.channel.exchange_declare, name)

    def delete(self, name: str) -> None:
        self.channel.exchange_delete(name)

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self._publish(name, "key", body)

    def receiver(self, name: str) -> Receiver:
        queue = uuid.uuid4().hex
        self.channel.queue_declare(queue, durable=True)
        self.feed(name, queue)
        return self._receiver(queue)

    def feed(self, name: str, queue: str) -> None:
        self.channel.queue_bind(queue, name)


QUEUES = RabbitMqQueues
TOPICS = Exchanges
