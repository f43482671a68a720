"""The types of records, and their conversions to and from protobuf."""

from __future__ import annotations

from dataclasses import dataclass

from phalanx.v1 import records_pb2 as pb


@dataclass(frozen=True)
class Record:
    """A small shared value, identified by its kind and key."""

    #: The application-defined category of the record.
    kind: str
    #: The key of the record, unique in its namespace and kind.
    key: str
    #: The value.
    value: bytes
    #: The version of the record's last change. Versions increase across all records of the cluster.
    version: int

    @classmethod
    def from_wire(cls, record: pb.Record) -> Record:
        """Creates an instance from its protobuf message."""
        return cls(record.kind, record.key, record.value, record.version)


@dataclass(frozen=True)
class RecordPage:
    """A page of records."""

    #: The records, by kind and key.
    records: list[Record]
    #: The token of the next page. Empty on the last page.
    next_page_token: str
    #: The page has all changes up to this version. ``watch(after=...)`` continues from there.
    version: int


@dataclass(frozen=True)
class RecordChange:
    """An event of a watch. Apply these events to a local copy of the records to keep it up to date."""

    #: ``put``: the record was created or replaced, or existed already when the watch began. ``deleted``: it was
    #: deleted. ``caught-up``: there are no further changes at the moment, so a copy is complete. ``restarted``:
    #: the cluster no longer knows what was deleted since the last change: drop your copy, all records follow.
    action: str
    #: The version of the change. With ``caught-up``, a copy has all changes up to this version.
    version: int = 0
    #: The kind of the record.
    kind: str = ""
    #: The key of the record.
    key: str = ""
    #: New value of the record.
    value: bytes = b""

    @classmethod
    def from_wire(cls, change: pb.RecordChange) -> RecordChange:
        """Creates an instance from its protobuf message."""
        record = change.record
        action = "deleted" if change.deleted else "put"
        return cls(action, record.version, record.kind, record.key, record.value)
