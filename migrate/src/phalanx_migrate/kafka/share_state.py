"""Determines the actual position of a share group.

Kafka stores a share group's start offset with each acknowledgement, before it moves that offset. So
`DescribeShareGroupOffsets` lags behind, even for a group that has finished everything. The share
coordinator's log tells which records after that offset are finished.
"""

from __future__ import annotations

from confluent_kafka import KafkaError, KafkaException

from .wire import admin, partitions
from .wire.admin import Commits, Group
from .wire.batches import Record
from .wire.client import Client, Partition
from .wire.codec import INT8, INT16, INT32, INT64, UUID, Decoder
from .wire.errors import code_of

LOG = "__share_group_state"
# Types of its records.
SNAPSHOT = 0
UPDATE = 1
STATE_BATCH = {"first_offset": INT64, "last_offset": INT64, "delivery_state": INT8, "delivery_count": INT16}
#: Version 0 of their values.
VALUES = {
    SNAPSHOT: {
        "snapshot_epoch": INT32,
        "state_epoch": INT32,
        "leader_epoch": INT32,
        "start_offset": INT64,
        "create_timestamp": INT64,
        "write_timestamp": INT64,
        "state_batches": [STATE_BATCH],
    },
    UPDATE: {
        "snapshot_epoch": INT32,
        "leader_epoch": INT32,
        "start_offset": INT64,
        "state_batches": [STATE_BATCH],
    },
}
#: Acknowledged and archived. A record never leaves these states.
FINISHED_STATES = (2, 4)


class ShareState:
    def __init__(self, client: Client) -> None:
        self._client = client
        #: The next offset to read in each partition of the log.
        self._positions: dict[Partition, int] = {}
        #: Finished ranges since the last snapshot, by group, topic id and partition.
        self._finished: dict[tuple[str, bytes, int], list[tuple[int, int]]] = {}

    def commits(self, group: Group) -> Commits:
        """The first offset in each partition that the group is not known to have finished."""
        # The ends are read before the lags, so a lag of 0 covers them even while producers run.
        keys = admin.commits(self._client, group)
        ends = {key: partitions.offset(self._client, key, partitions.LATEST) for key in keys}
        commits = admin.commits(self._client, group)
        self._catch_up()
        for key, commit in commits.items():
            offset = commit.offset
            if offset >= 0 and commit.lag == 0:
                offset = max(offset, ends.get(key, 0))
            for first, last in sorted(self._finished.get((group.name, commit.topic_id, key[1]), [])):
                if first <= offset <= last:
                    offset = last + 1
            commits[key] = commit._replace(offset=offset)
        return commits

    def _catch_up(self) -> None:
        [topic] = self._client.metadata([LOG])["topics"]
        try:
            for partition in ((LOG, number) for number in range(len(topic["partitions"]))):
                for record in partitions.read(
                    self._client, partition, start=self._positions.get(partition, 0)
                ):
                    self._apply(record)
                    self._positions[partition] = record.offset + 1
        except (KafkaException, ValueError) as error:
            if isinstance(error, KafkaException) and code_of(error) != KafkaError.TOPIC_AUTHORIZATION_FAILED:
                raise
            # Without the log nothing is skipped, and the comparison names what is delivered again.
            self._finished.clear()

    def _apply(self, record: Record) -> None:
        key = Decoder(record.key or b"")
        if (record_type := key.read(INT16)) not in VALUES:
            raise ValueError("the record has an unknown type")
        share_partition = (key.read(str), key.read(UUID), key.read(INT32))
        if record_type == SNAPSHOT:
            self._finished.pop(share_partition, None)
        if record.value is None:
            return
        value = Decoder(record.value, is_flexible=True)
        if value.read(INT16) != 0:
            raise ValueError("the record has an unknown version")
        self._finished.setdefault(share_partition, []).extend(
            (batch["first_offset"], batch["last_offset"])
            for batch in value.read(VALUES[record_type])["state_batches"]
            if batch["delivery_state"] in FINISHED_STATES
        )
