"""Finds topics and groups in the brokers' storage, because Kafka's listings can silently omit some."""

from __future__ import annotations

from confluent_kafka import KafkaError, KafkaException

from ..model import Report
from .cluster import Cluster, reason
from .wire import partitions
from .wire.admin import Group
from .wire.client import Client, Partition
from .wire.codec import INT16, INT32, INT64, Decoder
from .wire.errors import UNSUPPORTED, code_of
from .wire.messages import DESCRIBE_LOG_DIRS

#: The bit of `Describe` among authorized operations (KIP-430).
DESCRIBE = 1 << 8
#: The logs of the coordinators, and the type of group whose requests read the offsets in each.
OFFSET_LOGS = {"__consumer_offsets": "classic", "__share_group_state": "share"}
#: In both logs, the key of an offset has one of these types, and then the group's id.
OFFSET_KEY_TYPES = (0, 1)
#: How the value of a committed offset begins, in every version.
OFFSET_VALUE = {"version": INT16, "offset": INT64}
#: The errors of hosted services, which do not expose their storage.
NOT_OFFERED = (UNSUPPORTED, KafkaError.TOPIC_AUTHORIZATION_FAILED)


def topics(source: Cluster, report: Report) -> dict[str, int | None]:
    """The number of partitions of each topic, or `None` if this user may not describe the topic."""
    if source.wire_failure:
        report.problems.append(f"only consumer groups are found, without settings: {source.wire_failure}")
        return {}
    found: dict[str, int | None] = {}
    try:
        metadata = source.wire.metadata(None)
        found.update((topic["name"], len(topic["partitions"])) for topic in metadata["topics"])
        operations = metadata.get("cluster_authorized_operations", -1)
        if operations >= 0 and not operations & DESCRIBE:
            report.problems.append("topics and groups may be hidden: this user lacks Describe on the cluster")
            return found
        responses = source.wire.ask_all(DESCRIBE_LOG_DIRS, topics=None)
        stored = {topic["name"] for one in responses for disk in one["results"] for topic in disk["topics"]}
        # A topic that was just deleted is on disk, too, but has another error.
        for topic in source.wire.metadata(sorted(stored - found.keys()))["topics"]:
            if topic["error_code"] == KafkaError.TOPIC_AUTHORIZATION_FAILED:
                found[topic["name"]] = None
    except KafkaException as error:
        _report_unchecked(report, "the list of topics cannot be checked against the brokers' disks", error)
    return found


def groups(source: Cluster, report: Report) -> dict[Group, dict[Partition, int]]:
    """The groups in the coordinators' logs, with their committed offsets. Share groups have none."""
    found: dict[Group, dict[Partition, int]] = {}
    if source.wire_failure:
        return found
    for log, group_type in OFFSET_LOGS.items():
        try:
            [topic] = source.wire.metadata([log])["topics"]
            if topic["error_code"] == KafkaError.TOPIC_AUTHORIZATION_FAILED:
                raise KafkaException(KafkaError(topic["error_code"]))
            for number in range(len(topic["partitions"])):
                for key, value in _live_offsets(source.wire, (log, number)):
                    offsets = found.setdefault(Group(key.read(str), group_type), {})
                    if group_type != "share":
                        offsets[key.read(str), key.read(INT32)] = value.read(OFFSET_VALUE)["offset"]
        except KafkaException as error:
            _report_unchecked(report, f"the list of groups cannot be checked against {log}", error)
        except ValueError:
            report.notes.append(f"the list of groups cannot be checked against {log}: its format is unknown")
    return found


def _live_offsets(client: Client, partition: Partition) -> list[tuple[Decoder, Decoder]]:
    """The newest record of each offset: its key after the type, and its value."""
    live: dict[bytes | None, bytes] = {}
    for record in partitions.read(client, partition):
        if record.value is None:
            live.pop(record.key, None)
        else:
            live[record.key] = record.value
    records = ((Decoder(key), Decoder(value)) for key, value in live.items() if key)
    return [(key, value) for key, value in records if key.read(INT16) in OFFSET_KEY_TYPES]


def _report_unchecked(report: Report, text: str, error: Exception) -> None:
    (report.notes if code_of(error) in NOT_OFFERED else report.problems).append(f"{text}: {reason(error)}")
