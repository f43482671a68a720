"""The name that each virtual host gets in Phalanx: its own, unless `--rename-vhost` gives another."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from ..journal import Journal
from ..model import MigrationError, Report
from ..queues.outbox import has_queues_in

#: The namespace that holds the virtual host `/`. No other virtual host can have this name.
ROOT_NAMESPACE = "default"
JOURNAL_KEY = "vhost names"


class VhostNames:
    def __init__(self, renamings: list[tuple[str, str]], journal: Journal) -> None:
        self._new_names = dict(renamings)
        self._journal = journal
        if len(self._new_names) < len(set(renamings)):
            raise MigrationError("--rename-vhost gives one virtual host two names")

    def of(self, vhost: str) -> str:
        return self._new_names.get(vhost, vhost)

    def namespace(self, vhost: str) -> str:
        return _namespace(self.of(vhost))

    def rename(self, document: dict[str, Any]) -> dict[str, Any]:
        """Returns a copy of the definitions with the new names."""

        def renamed(item: dict[str, Any], member: str) -> dict[str, Any]:
            return {**item, member: self.of(item[member])} if member in item else item

        return {
            section: [renamed(item, "name" if section == "vhosts" else "vhost") for item in items]
            for section, items in document.items()
        }

    def check(self, vhosts: Collection[str]) -> None:
        """Fails if two of the migrated `vhosts` would be merged, or if a name differs from an earlier run."""
        owners: dict[str, str] = {}
        pinned = self._pinned(vhosts)
        for vhost in vhosts:
            name = self.of(vhost)
            if owners.setdefault(name, vhost) != vhost:
                raise MigrationError(f"--rename-vhost would merge {owners[name]} and {vhost} into {name}")
            # The journal may hold a batch for the earlier name. Its messages would be recognised as sent, and
            # be removed from RabbitMQ without reaching the new queue.
            if pinned.get(vhost, name) != name:
                raise MigrationError(
                    f"an earlier run has migrated the virtual host {vhost} as {pinned[vhost]}: "
                    f"continue with --rename-vhost {vhost}={pinned[vhost]}"
                )

    def plan(self, vhosts: Collection[str], report: Report) -> None:
        for old, new in self._new_names.items():
            if old not in vhosts:
                raise MigrationError(f"--rename-vhost {old}={new}: {old} is not a migrated virtual host")
            report.notes.append(f"the virtual host {old} is named {new} in Phalanx: change its clients' URLs")
        self.report_reserved_name(vhosts, report)

    def report_reserved_name(self, vhosts: Collection[str], report: Report) -> None:
        if ROOT_NAMESPACE in map(self.of, vhosts):
            report.problems.append(
                f"the virtual host {ROOT_NAMESPACE}: in Phalanx, this name is an alias of '/': "
                f"use --rename-vhost {ROOT_NAMESPACE}=NAME"
            )

    def pin(self, started: Collection[str], vhosts: Collection[str]) -> None:
        """Records the names of the virtual hosts, among all `vhosts`, whose messages start to move."""
        self._journal.put(JOURNAL_KEY, self._pinned(vhosts) | {vhost: self.of(vhost) for vhost in started})

    def _pinned(self, vhosts: Collection[str]) -> dict[str, str]:
        if (pinned := self._journal.get(JOURNAL_KEY)) is not None:
            return dict(pinned)
        # A journal of release 0.2 has no such entry. That release kept all names, and skipped `default`.
        kept = (vhost for vhost in vhosts if vhost != ROOT_NAMESPACE)
        return {vhost: vhost for vhost in kept if has_queues_in(self._journal, _namespace(vhost))}


def _namespace(name: str) -> str:
    return ROOT_NAMESPACE if name == "/" else name
