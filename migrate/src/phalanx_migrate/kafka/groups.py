"""Copies the offsets and settings of groups of every type."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException

from ..journal import Journal
from ..model import Report
from .cluster import Cluster, reason, result
from .offsets import OffsetMap
from .topics import REFUSALS
from .wire import admin
from .wire.admin import Commit, Commits, Group
from .wire.client import TIMEOUT_S, Partition
from .wire.errors import code_of, failure
from .wire.messages import ALTER_SHARE_GROUP_OFFSETS

#: Stands for the type of a group that has settings, but does not exist.
UNUSED = "unused"
KNOWN_TYPES = ("classic", "consumer", "streams", "share", UNUSED)


@dataclass
class Scope:
    """Which groups belong to a migration."""

    partitions: Collection[Partition]
    #: Groups without any offset belong to no topic, so `--only` leaves them out.
    takes_groups_without_offsets: bool

    def select(self, commits: Commits) -> Commits | None:
        """The commits to copy, or `None` if their group does not belong to the migration."""
        chosen = {key: commit for key, commit in commits.items() if key in self.partitions}
        return chosen if chosen or (self.takes_groups_without_offsets and not commits) else None


def plan(source: Cluster, target: Cluster, scope: Scope, report: Report) -> None:
    for group, commits in _read_all(source, scope, report):
        report.add("groups", group=group.name, partitions=len(commits), type=type_label(group))
        _copy_settings(source, target, group, report, validate_only=True)
        try:
            if group.type == "share" and commits:
                target.wire.require(ALTER_SHARE_GROUP_OFFSETS)
        except KafkaException as error:
            report.problems.append(_not_set(group, error))


def copy_all(source: Cluster, target: Cluster, journal: Journal, scope: Scope) -> Report:
    report = Report()
    for group, commits in _read_all(source, scope, report):
        # Settings go first, because consumers are switched when their offsets have arrived.
        _copy_settings(source, target, group, report, validate_only=False)
        try:
            if wanted := translate(journal, commits):
                _copy_offsets(target, journal, group, wanted)
        except KafkaException as error:
            report.problems.append(_not_set(group, error))
    return report


def translate(journal: Journal, commits: Commits) -> Commits:
    return {
        key: Commit(OffsetMap(journal, key).translate(commit.offset), commit.metadata)
        for key, commit in commits.items()
        if commit.offset >= 0
    }


def type_label(group: Group) -> str:
    has_other_members = group.type == "classic" and group.protocol_type not in ("", "consumer")
    return f"classic ({group.protocol_type})" if has_other_members else group.type


def list_all(source: Cluster, report: Report) -> list[Group]:
    found = {}
    try:
        if source.wire_failure:
            # librdkafka leaves out all groups but those of consumers.
            listing = source.admin.list_consumer_groups(request_timeout=TIMEOUT_S).result()
            report.problems += [f"some groups cannot be listed: {error}" for error in listing.errors]
            for one in listing.valid:
                group_type = "consumer" if one.type.name == "CONSUMER" else "classic"
                found[one.group_id] = Group(one.group_id, group_type, state=one.state.name.lower())
        else:
            found = {group.name: group for group in admin.groups(source.wire)}
            for name in admin.configured_groups(source.wire):
                found.setdefault(name, Group(name, UNUSED))
    except KafkaException as error:
        report.problems.append(f"some groups cannot be listed: {reason(error)}")
    return sorted(found.values())


def read(source: Cluster, group: Group) -> Commits:
    """Waits for offsets that are part of an open transaction."""
    if group.type == "share":
        return source.share_state.commits(group)
    if not source.wire_failure:
        return admin.commits(source.wire, group)
    # This is the last resort: confluent-kafka takes the metadata for a C string, and may read past its end.
    request = [ConsumerGroupTopicPartitions(group.name)]
    try:
        return _commits(result(source.admin.list_consumer_group_offsets(request, require_stable=True)))
    except UnicodeDecodeError:
        raise failure(KafkaError._BAD_MSG, "librdkafka cannot read the metadata of its offsets") from None


def _read_all(source: Cluster, scope: Scope, report: Report) -> Iterator[tuple[Group, Commits]]:
    for group in list_all(source, report):
        subject = f"group {group.name}"
        if group.type not in KNOWN_TYPES:
            effect = "only its committed offsets and its settings are copied"
            report.problems.append(f"{subject}: its type {group.type} is unknown, so {effect}")
        try:
            commits = scope.select(read(source, group))
        except KafkaException as error:
            report.problems.append(f"{subject}: {reason(error)}")
            continue
        if commits is None:
            continue
        if commits and group.state not in ("empty", "dead", "unknown"):
            report.notes.append(f"{subject}: it has members at the source, so its offsets may still move")
        if group.type == "streams":
            report.notes.append(f"{subject}: start it with group.protocol=classic and an empty state.dir")
        if group.type == "share":
            report.notes.append(f"{subject}: its delivery counts restart in Phalanx")
        yield group, commits


def _copy_settings(
    source: Cluster, target: Cluster, group: Group, report: Report, validate_only: bool
) -> None:
    def refusal(some: dict[str, str]) -> str:
        try:
            admin.configure_group(target.wire, group.name, some, validate_only=True)
        except KafkaException as error:
            if code_of(error) not in REFUSALS:
                raise
            return reason(error)
        return ""

    try:
        settings = {} if source.wire_failure else admin.group_settings(source.wire, group.name)
        if not settings or settings.items() <= admin.group_settings(target.wire, group.name).items():
            return
        for key in list(settings) if refusal(settings) else []:
            if why := refusal({key: settings[key]}):
                report.problems.append(f"group {group.name}: the setting {key}={settings.pop(key)}: {why}")
        if settings:
            admin.configure_group(target.wire, group.name, settings, validate_only)
    except KafkaException as error:
        report.problems.append(f"group {group.name}: its settings cannot be copied: {reason(error)}")


def _copy_offsets(target: Cluster, journal: Journal, group: Group, wanted: Commits) -> None:
    found = {key: one for key, one in admin.commits(target.wire, group).items() if one.offset >= 0}
    changes = {}
    with journal.transaction():
        for key, commit in wanted.items():
            entry = f"group {key[0]} {key[1]} {group.name}"
            offset = found[key].offset if key in found else None
            # An offset that this program did not write is that of a consumer that has switched.
            is_ours = offset is None or offset in (journal.get(entry) or [])
            if is_ours and offset != commit.offset:
                # Both, because a kill may come before the change or after it.
                journal.put(entry, [offset, commit.offset])
                changes[key] = commit
            elif is_ours and found[key].metadata != commit.metadata:
                # Metadata can change without the offset. If it changed only in Phalanx, it is a consumer's.
                if journal.get(f"metadata of {entry}") != commit.metadata:
                    changes[key] = commit
    if changes and group.type == "share":
        admin.set_share_offsets(target.wire, group.name, changes)
    elif changes:
        admin.set_committed_offsets(target.wire, group.name, changes)
        with journal.transaction():
            for key, commit in changes.items():
                journal.put(f"metadata of group {key[0]} {key[1]} {group.name}", commit.metadata)


def _commits(response: Any) -> Commits:
    commits = {}
    for one in response.topic_partitions:
        if one.error:
            raise KafkaException(one.error)
        if one.offset >= 0:
            commits[one.topic, one.partition] = Commit(one.offset, one.metadata or "")
    return commits


def _not_set(group: Group, error: Exception) -> str:
    return f"group {group.name}: its offsets cannot be set in Phalanx: {reason(error)}"
