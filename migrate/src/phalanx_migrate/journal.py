"""The journal, from which an interrupted migration resumes.

Each pair of source and target has one SQLite database, which is synced to disk at each commit.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import sqlite3
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .model import MigrationError

FORMAT_VERSION = 1


class Journal:
    def __init__(self, directory: Path | None, identity: list[str], schema: str, is_dry_run: bool) -> None:
        """`identity` names the system, the source and the target."""
        digest = hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]
        self.name = f"{identity[0]}-{digest}"
        home = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state")
        self.directory = directory or home / "phalanx/migrate" / self.name
        path = self.directory / "journal.sqlite"
        if not is_dry_run:
            self._claim()
            # Only the owner may read the journal, because it contains message bodies.
            path.touch(mode=0o600)
        self._mutex = threading.RLock()
        location = path if path.exists() else ":memory:"
        self._database = sqlite3.connect(location, isolation_level=None, check_same_thread=False)
        self._database.executescript(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;"
            "CREATE TABLE IF NOT EXISTS state (key TEXT PRIMARY KEY, value TEXT);"
        )
        found = self.get("identity")
        if found is None:
            self.put("identity", [FORMAT_VERSION, *identity])
        elif found != [FORMAT_VERSION, *identity]:
            raise MigrationError(f"{path} belongs to another source, target or version: {found}")
        self._database.executescript(schema)

    @contextlib.contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        with self._mutex, self._database:
            self._database.execute("BEGIN")
            yield self._database

    def query(self, statement: str, *values: object) -> list[Any]:
        with self._mutex:
            return self._database.execute(statement, values).fetchall()

    def get(self, key: str) -> Any:
        rows = self.query("SELECT value FROM state WHERE key = ?", key)
        return json.loads(rows[0][0]) if rows else None

    def put(self, key: str, value: object) -> None:
        self.query("REPLACE INTO state VALUES (?, ?)", key, json.dumps(value))

    def _claim(self) -> None:
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = open(self.directory / "lock", "w")
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise MigrationError(f"this migration is already running: {self.directory} is in use") from None
