"""Connects to Phalanx with the variables that `phalanx migrate` sets, and measures free room in queues."""

from __future__ import annotations

import contextlib
import os
import secrets
import sys
from collections.abc import Iterator
from pathlib import Path

import grpc
import phalanx

from ..model import MigrationError

#: A probe that a kill leaves behind is deleted after this time.
PROBE_EXPIRES_S = 120
#: As in docs/protocols/between-protocols.md, "Reserved headers".
RESERVED_PREFIXES = ("phalanx-", "sqs-", "sns-", "amqp-properties", "amqp-exchange", "~kafka")
ESCAPE_PREFIX = "sqs-attribute-"


def connect(namespace: str) -> phalanx.Client:
    servers = os.environ.get("PHALANX_SERVERS")
    if not servers:
        raise MigrationError("start this program as `phalanx migrate`, or set PHALANX_SERVERS")
    ca, key, certificate = map(_file, ["PHALANX_CA", "PHALANX_KEY", "PHALANX_CERTIFICATE"])
    user = os.environ.get("PHALANX_USER")
    password = _secret("PHALANX_PASSWORD_FILE") or os.environ.get("PHALANX_PASSWORD", "")
    return phalanx.Client(
        [server.removeprefix("https://") if ca else server for server in servers.split(",")],
        namespace=namespace,
        request_deadline=float(os.environ.get("PHALANX_MIGRATE_TIMEOUT_S", 15)),
        credentials=grpc.ssl_channel_credentials(ca, key, certificate) if ca else None,
        user=(user, password) if user else None,
        token=(lambda: _secret("PHALANX_TOKEN_FILE")) if os.environ.get("PHALANX_TOKEN_FILE") else None,
    )


def find_queue(client: phalanx.Client, name: str) -> phalanx.QueueInfo | None:
    try:
        return client.admin.queue_info(name)
    except phalanx.QueueNotFound, phalanx.QueueGone:
        return None


@contextlib.contextmanager
def probe(client: phalanx.Client) -> Iterator[str]:
    """Creates a temporary queue with a random name, to test whether an endpoint serves this namespace."""
    name = f"phalanx-migrate-probe-{secrets.token_hex(8)}"
    settings = phalanx.QueueSettings(expires=PROBE_EXPIRES_S, bytes_max=1 << 20)
    client.admin.create_queue(name, settings)
    try:
        yield name
    finally:
        client.admin.delete_queue(name)


def room(info: phalanx.QueueInfo) -> tuple[int, int]:
    """The messages and bytes that a queue can accept without rejecting or dropping any."""
    count = size = sys.maxsize
    for settings in [info.queue.settings, *(policy.settings for policy in info.queue.policies)]:
        count = min(count, (settings.length_max or sys.maxsize) - depth(info))
        count = min(count, 0 if settings.ready_max_zero else (settings.ready_max or sys.maxsize) - info.ready)
        size = min(size, (settings.bytes_max or sys.maxsize) - info.bytes)
    return max(count, 0), max(size, 0)


class BodyBudget:
    """Tracks the free bytes under a queue's limit for the bodies of ready messages.

    The queue's own sum includes headers. Near the limit, only reading the messages tells what counts.
    """

    def __init__(self, client: phalanx.Client) -> None:
        self._client = client
        #: An upper bound for the bytes of all bodies, valid while the queue's count is `_sent_total`.
        self._used_bytes = 0
        self._sent_total = -1
        self._depth = 0

    def free_bytes(self, info: phalanx.QueueInfo, next_bytes: int) -> int:
        """A lower bound for the free bytes, which is exact if it is less than `next_bytes`."""
        layers = [info.queue.settings, *(policy.settings for policy in info.queue.policies)]
        limit = min(0 if one.ready_bytes_max_zero else one.ready_bytes_max or sys.maxsize for one in layers)
        is_current = info.sent_total == self._sent_total
        free = limit - (min(self._used_bytes, info.bytes) if is_current else info.bytes)
        if free >= next_bytes or (is_current and depth(info) == self._depth):
            return free
        self._used_bytes = sum(self._body_sizes(info.queue.name))
        self._sent_total = info.sent_total
        self._depth = depth(info)
        return limit - self._used_bytes

    def spend(self, messages: list[phalanx.Message]) -> None:
        if self._sent_total >= 0:
            self._used_bytes += sum(len(message.body) for message in messages)
            self._sent_total += len(messages)
            self._depth += len(messages)

    def _body_sizes(self, queue: str) -> Iterator[int]:
        sequence: int | None = 0
        while sequence is not None:
            page = self._client.admin.peek(queue, from_sequence=sequence, max_messages=1000, body_bytes_max=0)
            yield from (message.body_len for message in page.messages)
            sequence = page.next_sequence


def depth(info: phalanx.QueueInfo) -> int:
    return info.ready + info.leased + info.parked + info.leaving


def stored_name(header: str) -> str:
    """Escapes a header name, so that a sender's header is not mistaken for a gateway's own."""
    return ESCAPE_PREFIX + header if header.startswith(RESERVED_PREFIXES) else header


def _file(variable: str) -> bytes | None:
    path = os.environ.get(variable)
    return Path(path).read_bytes() if path else None


def _secret(variable: str) -> str:
    return (_file(variable) or b"").decode().rstrip("\r\n")
