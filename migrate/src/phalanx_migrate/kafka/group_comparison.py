"""Compares the groups of both sides. It reads them again, and relies on nothing that the copy has read."""

from __future__ import annotations

from confluent_kafka import KafkaException

from ..journal import Journal
from ..model import Report
from . import groups, inventory
from .cluster import Cluster, label, reason
from .offsets import OffsetMap
from .wire import admin
from .wire.admin import Commit, Commits, Group


class GroupComparison:
    def __init__(self, source: Cluster, target: Cluster, journal: Journal, report: Report) -> None:
        self._source = source
        self._target = target
        self._journal = journal
        self._report = report

    def run(self, scope: groups.Scope) -> None:
        stored = inventory.groups(self._source, self._report)
        logged = {group.name: offsets for group, offsets in stored.items()}
        found = {group.name: group for group in stored}
        for group in groups.list_all(self._source, self._report):
            if group.type != groups.UNUSED or group.name not in found:
                found[group.name] = group
        for group in sorted(found.values()):
            try:
                commits = groups.read(self._source, group)
                for key, offset in logged.get(group.name, {}).items():
                    # The log was read first, so a group that still runs may have advanced since.
                    commit = commits.get(key, Commit(-1))
                    if offset > commit.offset:
                        commits[key] = commit._replace(offset=offset)
                if (chosen := scope.select(commits)) is not None:
                    self._compare(group, chosen)
            except KafkaException as error:
                self._problem(group, reason(error))

    def _compare(self, group: Group, commits: Commits) -> None:
        source = self._source
        wanted = groups.translate(self._journal, commits)
        try:
            copies = admin.commits(self._target.wire, group) if commits else {}
        except KafkaException as error:
            self._problem(group, f"its offsets cannot be read in Phalanx: {reason(error)}")
            copies = {}
        copies = {key: one for key, one in copies.items() if key in commits and one.offset >= 0}
        lags = (OffsetMap(self._journal, key).position.target - one.offset for key, one in wanted.items())
        self._report.add(
            "groups",
            group=group.name,
            partitions=len(commits),
            unread_at_source=sum(lags),
            offsets=self._compare_offsets(group, wanted, copies),
            type=groups.type_label(group),
        )
        self._check_unread_records(group, commits, copies)
        settings = {} if source.wire_failure else admin.group_settings(source.wire, group.name)
        copied = admin.group_settings(self._target.wire, group.name) if settings else {}
        for key, value in settings.items():
            if copied.get(key) != value:
                self._problem(group, f"{key} is {copied.get(key, 'not set')} in Phalanx, not {value}")
        if group.type == "share":
            self._check_share_state(group, commits, copies, settings.get("share.auto.offset.reset", "latest"))

    def _compare_offsets(self, group: Group, wanted: Commits, copies: Commits) -> str:
        if missing := wanted.keys() - copies.keys():
            self._problem(group, f"partitions without its offset in Phalanx: {len(missing):,}")
            return "not copied"
        leads = [copies[key].offset - commit.offset for key, commit in wanted.items()]
        if any(lead < 0 for lead in leads):
            self._problem(group, "it is ahead at the source, and would read records again")
            return "behind"
        if any(leads):
            return "further in Phalanx"
        if any(commit.metadata not in ("", copies[key].metadata) for key, commit in wanted.items()):
            self._problem(group, "the metadata of its offsets differs")
        return "equal"

    def _check_unread_records(self, group: Group, commits: Commits, copies: Commits) -> None:
        """Kafka deletes whole segments, so it may still have records whose copies have expired."""
        starts = self._target.starts(copies)
        overtaken = [key for key, start in starts.items() if copies[key].offset < start]
        for key, source_start in self._source.starts(overtaken).items():
            offsets = OffsetMap(self._journal, key)
            unread = offsets.translate(max(commits[key].offset, source_start))
            if unread < min(starts[key], offsets.position.target):
                self._problem(group, f"{label(key)}: records that it has not read are gone in Phalanx")

    def _check_share_state(self, group: Group, commits: Commits, copies: Commits, reset: str) -> None:
        """A share group finishes records in any order, but only a start offset can be set."""
        for key, end in self._source.ends(commits, with_open_transactions=True).items():
            commit = commits[key]
            offsets = OffsetMap(self._journal, key)
            if commit.offset < 0:
                if key not in copies and offsets.position.target and reset != "earliest":
                    advice = "set one with kafka-share-groups.sh, or it may skip records"
                    self._problem(group, f"{label(key)}: the source has stored no start offset: {advice}")
            elif commit.offset < end and key in copies and copies[key].offset < offsets.position.target:
                effect = "records that it has finished beyond its start offset are delivered again"
                if commit.lag < 0:
                    self._problem(group, f"{label(key)}: {effect}, and the source does not report how many")
                elif (count := end - commit.offset - commit.lag) > 0:
                    self._problem(group, f"{label(key)}: {effect}: up to {count:,}")

    def _problem(self, group: Group, text: str) -> None:
        self._report.problems.append(f"group {group.name}: {text}")
