"""IBM MQ: definitions through the import of MQSC, and messages through the REST API."""

from __future__ import annotations

import uuid
from typing import Any

import requests
from adapter import CALL_S, POLL_S, Adapter, Fields, Queues, Received, Receiver, Settings, Topics
from node import CommandFailed

from adapters import amqp10

NO_ADMINISTRATION = "The import only adds and changes definitions, and the administrative REST API is not served."
NO_MESSAGE = 204
NOT_FOUND = 404
QUEUE_FULL = "2053"


def attributes(settings: Settings) -> str:
    forms = {
        "size": "MAXMSGL({})",
        "length": "MAXDEPTH({})",
        # Its unit is a tenth of a second.
        "ttl": "CAPEXPRY({}0)",
        "dead_letter": "BOTHRESH(2) BOQNAME('{}')",
        "note": "DESCR('{}')",
    }
    return " ".join(forms[setting].format(value) for setting, value in settings.items())


class IbmMq(Adapter):
    protocol = "IBM MQ"

    def reason(self, error: Exception) -> str | None:
        if isinstance(error, requests.HTTPError) and error.response is not None:
            text = str(error.response.text)
            return text if error.response.status_code < 500 or QUEUE_FULL in text else None
        return str(error) if isinstance(error, CommandFailed) else None

    def fields(self, body: str) -> Fields:
        return {"ibm-mq-md-correlationId": "order-7", "ibm-mq-usr": "count;5;integer"}

    def send(self, name: str, body: str, priority: int | None = None) -> None:
        self._put(name, body, {} if priority is None else {"ibm-mq-md-priority": str(priority)})

    def _import(self, script: str) -> None:
        """An object that is reported as incomplete lacks something that was asked for, which is a refusal too."""
        report = self.node.run("import", "ibm-mq", stdin=script)
        if "incomplete:" in report:
            raise CommandFailed(report)

    def _call(self, method: str, path: str, body: str | None = None, headers: Fields | None = None) -> Any:
        url = f"http://{self.node.listeners['ibmmq']}/ibmmq/rest/v3/messaging/qmgr/QM1/{path}"
        headers = {"ibm-mq-rest-csrf-token": "", "Content-Type": "text/plain;charset=utf-8"} | (headers or {})
        response = requests.request(method, url, data=body, headers=headers, timeout=CALL_S)
        response.raise_for_status()
        return response

    def _put(self, name: str, body: str, headers: Fields) -> None:
        self._call("POST", f"{self.kind}/{name}/message", body, self.fields(body) | headers)

    def _receiver(self, queue: str) -> Receiver:
        def take() -> list[Received]:
            response = self._call("DELETE", f"queue/{queue}/message?wait={POLL_S * 1000}")
            if response.status_code == NO_MESSAGE:
                return []
            return [Received(response.text, {key: response.headers.get(key) for key in self.fields("")})]

        return Receiver(take)


class IbmMqQueues(IbmMq, Queues):
    lacks = dict.fromkeys(["describe", "delete"], NO_ADMINISTRATION)
    settings = ("size", "length", "ttl", "dead_letter", "note")
    sends_priority = heeds_priority = True

    def create(self, name: str, settings: Settings) -> None:
        self._import(f"DEFINE QLOCAL('{name}') {attributes(settings)}")

    def change(self, name: str, settings: Settings) -> None:
        self._import(f"ALTER QLOCAL('{name}') {attributes(settings)}")

    def exists(self, name: str) -> bool:
        try:
            self._call("GET", f"queue/{name}/messagelist")
        except requests.HTTPError as error:
            if error.response is None or error.response.status_code != NOT_FOUND:
                raise
            return False
        return True

    def send_expiring(self, name: str, body: str, ttl_s: int) -> bool:
        self._put(name, body, {"ibm-mq-md-expiry": str(ttl_s * 1000)})
        return True

    def receiver(self, name: str) -> Receiver:
        return self._receiver(name)

    def rejecter(self, name: str) -> Receiver:
        """The REST API cannot back a message out, so this uses the AMQP channel."""
        return amqp10.Amqp10Queues(self.node, self.cleanup).rejecter(name)


class IbmMqTopics(IbmMq, Topics):
    lacks = dict.fromkeys(["describe", "exists", "delete"], NO_ADMINISTRATION) | {
        "change": "A topic object has none of the judge's settings."
    }
    realm = amqp10.TOPIC_STRINGS

    @classmethod
    def name_for(cls, owner: type[Adapter], name: str) -> str | None:
        return amqp10.TopicStrings.name_for(owner, name)

    def create(self, name: str, settings: Settings) -> None:
        self._import(f"DEFINE TOPIC('{uuid.uuid4().hex}') TOPICSTR('{name}')")

    def receiver(self, name: str) -> Receiver:
        queue = uuid.uuid4().hex
        self._import(f"DEFINE QLOCAL('{queue}')\n{self._subscription(name, queue)}")
        return self._receiver(queue)

    def feed(self, name: str, queue: str) -> None:
        self._import(self._subscription(name, queue))

    def _subscription(self, name: str, queue: str) -> str:
        return f"DEFINE SUB('{queue}') TOPICSTR('{name}') DEST('{queue}')"


QUEUES = IbmMqQueues
TOPICS = IbmMqTopics
