"""The journal of one queue.

A message is written here before it is sent, with the producer id and number of its batch. A restarted run
retries exactly that batch, and Phalanx stores it once. The fingerprint is kept to recognise a redelivery.
"""

from __future__ import annotations

import base64
import contextlib
import json
import os
import secrets
import sqlite3
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import phalanx

from ..journal import Journal
from .source import Delivery, Identity

SCHEMA = """
CREATE TABLE IF NOT EXISTS taken (id INTEGER PRIMARY KEY AUTOINCREMENT, fingerprint BLOB, is_removed INTEGER);
CREATE INDEX IF NOT EXISTS taken_by_fingerprint ON taken (fingerprint, is_removed);
CREATE TABLE IF NOT EXISTS unsent (id INTEGER PRIMARY KEY, queue TEXT, fields TEXT, body BLOB);
CREATE INDEX IF NOT EXISTS unsent_by_queue ON unsent (queue);
"""
#: How many fingerprints of removed messages are kept, in case the source loses their acknowledgements.
REMOVED_COUNT_MAX = 50_000
TAKE_COUNT_FIRST = 16
TAKE_COUNT_MAX = 1000
BATCH_BYTES = 4 << 20


@dataclass
class Progress:
    #: The queue in Phalanx, and its counters before the first message.
    queue_uid: int
    baseline: dict[str, int]
    producer_id: str = ""
    batch_number: int = 1
    #: The size of batch `batch_number` if it may have been sent, and the time of its first attempt.
    pending_count: int = 0
    pending_since_s: float = 0
    #: Stored, because a quorum queue keeps the order of returned messages only if all are taken together.
    take_count: int = TAKE_COUNT_FIRST
    confirmed_count: int = 0
    recognised_count: int = 0
    duplicate_count: int = 0


class Outbox:
    def __init__(self, journal: Journal, key: str, initial: Progress) -> None:
        self._journal = journal
        self._key = key
        stored = journal.get(key)
        self.progress = Progress(**stored) if stored else initial

    def add(self, deliveries: Sequence[Delivery]) -> list[int]:
        """Returns an id for each delivery. One that was added before gets its old id, and is not sent."""
        ids = []
        matched: dict[bytes, int] = {}
        with self._change() as (database, progress):
            [newest] = database.execute("SELECT coalesce(max(id), 0) FROM taken").fetchone()
            for delivery in deliveries:
                known = _recognise(database, progress, delivery, matched, newest)
                ids.append(known or self._insert(database, delivery))
            largest = max(size_of(delivery.message) for delivery in deliveries)
            progress.take_count = max(1, min(4 * progress.take_count, TAKE_COUNT_MAX, BATCH_BYTES // largest))
        return ids

    def unsent(self) -> dict[int, phalanx.Message]:
        rows = self._journal.query("SELECT * FROM unsent WHERE queue = ? ORDER BY id", self._key)
        return {row_id: _decode(fields, body) for row_id, _, fields, body in rows}

    def begin_batch(self, count: int) -> None:
        with self._change() as (_, progress):
            progress.producer_id = progress.producer_id or secrets.token_hex(16)
            progress.pending_count = count
            progress.pending_since_s = time.time()

    def end_batch(self, confirmed_ids: Sequence[int]) -> None:
        with self._change() as (database, progress):
            database.executemany("DELETE FROM unsent WHERE id = ?", zip(confirmed_ids))
            progress.confirmed_count += len(confirmed_ids)
            progress.batch_number += 1
            progress.pending_count = 0

    def replace_producer(self, may_be_stored: bool) -> None:
        with self._change() as (_, progress):
            progress.duplicate_count += progress.pending_count if may_be_stored else 0
            progress.producer_id = ""
            progress.batch_number = 1
            progress.pending_count = 0

    def mark_removed(self, ids: Sequence[int]) -> None:
        with self._journal.transaction() as database:
            database.executemany("UPDATE taken SET is_removed = 1 WHERE id = ?", zip(ids))
            database.execute("DELETE FROM taken WHERE id < ? AND is_removed", [max(ids) - REMOVED_COUNT_MAX])

    def forget(self, row_id: int) -> bytes:
        """Drops a message that Phalanx has rejected. Returns its fingerprint."""
        with self._journal.transaction() as database:
            [fingerprint] = database.execute(
                "SELECT fingerprint FROM taken WHERE id = ?", [row_id]
            ).fetchone()
            database.execute("DELETE FROM unsent WHERE id = ?", [row_id])
            database.execute("DELETE FROM taken WHERE id = ?", [row_id])
        return bytes(fingerprint)

    def save_refused(self, fingerprint: bytes, message: phalanx.Message) -> Path:
        """Saves a rejected message to a file. Each run redelivers it, so the source may drop it one day."""
        folder = self._journal.directory / "refused"
        folder.mkdir(mode=0o700, exist_ok=True)
        path = folder / f"{fingerprint.hex()}.json"
        path.touch(mode=0o600)
        with open(path, "w") as file:
            json.dump({**_fields(message), "body": _base64(message.body)}, file)
            file.flush()
            os.fsync(file.fileno())
        return path

    def _insert(self, database: sqlite3.Connection, delivery: Delivery) -> int:
        row_id = database.execute("INSERT INTO taken VALUES (NULL, ?, 0)", [delivery.fingerprint]).lastrowid
        assert row_id, "ids count from 1"
        row = [row_id, self._key, json.dumps(_fields(delivery.message)), delivery.message.body]
        database.execute("INSERT INTO unsent VALUES (?, ?, ?, ?)", row)
        return row_id

    @contextlib.contextmanager
    def _change(self) -> Iterator[tuple[sqlite3.Connection, Progress]]:
        """A transaction on a copy of the progress, which replaces `self.progress` after the commit."""
        progress = replace(self.progress)
        with self._journal.transaction() as database:
            yield database, progress
            self._journal.put(self._key, asdict(progress))
        self.progress = progress


def queue_key(namespace: str, queue: str) -> str:
    """The journal's key for the progress of a queue in Phalanx."""
    return f"queue {namespace!r} {queue!r}"


def has_queues_in(journal: Journal, namespace: str) -> bool:
    """Whether the journal has progress for any queue of this namespace."""
    return bool(journal.query("SELECT 1 FROM state WHERE instr(key, ?) = 1 LIMIT 1", f"queue {namespace!r} "))


def size_of(message: phalanx.Message) -> int:
    """An upper bound for the bytes that a queue counts for the message."""
    texts = [message.content_type, message.correlation_id, message.reply_to, message.routing_key]
    texts += [message.traceparent, *message.headers]
    values = [message.body, message.group, *message.headers.values(), *(text.encode() for text in texts)]
    # Each field has a tag and a length.
    return sum(len(value) + 8 for value in values)


def _recognise(
    database: sqlite3.Connection,
    progress: Progress,
    delivery: Delivery,
    matched: dict[bytes, int],
    newest: int,
) -> int | None:
    """The journal id of a redelivered message. `None` if in doubt: a duplicate is better than a loss."""
    fingerprint = delivery.fingerprint
    find = "SELECT id FROM taken WHERE fingerprint = ?"
    if delivery.identity is Identity.UNIQUE:
        row = database.execute(find, [fingerprint]).fetchone()
    elif not delivery.is_redelivered:
        # Requeued messages are delivered first, so any earlier identical message has left the source.
        mark = (
            "UPDATE taken SET is_removed = 1 WHERE fingerprint = ? AND is_removed = 0 AND id > ? AND id <= ?"
        )
        database.execute(mark, [fingerprint, matched.get(fingerprint, 0), newest])
        return None
    else:
        # Each of several identical messages is matched only once.
        held = f"{find} AND is_removed = 0 AND id > ? AND id <= ? ORDER BY id LIMIT 1"
        row = database.execute(held, [fingerprint, matched.get(fingerprint, 0), newest]).fetchone()
        if row is None or delivery.identity is Identity.NONE:
            if database.execute(f"{find} AND id <= ? LIMIT 1", [fingerprint, newest]).fetchone():
                progress.duplicate_count += 1
            return None
    if row is None:
        return None
    progress.recognised_count += 1
    matched[fingerprint] = row[0]
    return matched[fingerprint]


def _base64(value: bytes | str) -> str:
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode()


def _fields(message: phalanx.Message) -> dict[str, object]:
    fields = {name: value for name, value in vars(message).items() if value not in (None, "", b"")}
    fields.pop("body", None)
    fields["headers"] = {name: _base64(value) for name, value in message.headers.items()}
    return fields


def _decode(text: str, body: bytes) -> phalanx.Message:
    fields = json.loads(text)
    fields["headers"] = {name: base64.b64decode(value) for name, value in fields["headers"].items()}
    return phalanx.Message(body, **fields)
