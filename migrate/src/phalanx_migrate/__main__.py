"""The entry point: shows the plan, asks for confirmation, runs the transfer, and compares both sides."""

from __future__ import annotations

import argparse
import sys

from . import arguments
from .model import Migration
from .output import explain, note, show
from .runner import Runner


def main() -> int:
    options = arguments.parse()
    if options.system == "install":
        note("phalanx migrate: nothing to do: pip has installed the libraries together with this program")
        return 0
    try:
        return _migrate(options)
    except KeyboardInterrupt:
        note("phalanx migrate: interrupted; run the same command again to resume")
    except Exception as error:
        note(f"phalanx migrate: {explain(error)}")
    return 1


def _migrate(options: argparse.Namespace) -> int:
    is_json = options.output == "json"
    migration = _open(options)
    plan = migration.plan()
    show("plan", plan, "cannot be migrated", is_json)
    if options.dry_run:
        return 1 if plan.problems else 0
    if not options.yes and not _is_confirmed():
        note("phalanx migrate: nothing was changed; use --yes to start without confirmation")
        return 1
    failures = Runner(migration, options.workers, options.follow).run()
    note("comparing both sides ...")
    comparison = migration.finish()
    comparison.problems += failures
    show("comparison", comparison, "problem", is_json)
    note(_verdict(options.rehearse, bool(comparison.problems)))
    return 1 if comparison.problems else 0


def _verdict(is_rehearsal: bool, has_problems: bool) -> str:
    if is_rehearsal:
        return f"rehearsal {'NOT complete: see the problems above' if has_problems else 'complete'}"
    return "NOT complete: fix the problems above, and run the command again" if has_problems else "complete"


def _open(options: argparse.Namespace) -> Migration:
    # Each client library is slow to import, and only one is needed.
    if options.system == "rabbitmq":
        from .rabbitmq.migration import RabbitMigration

        return RabbitMigration(options)
    if options.system == "kafka":
        from .kafka.migration import KafkaMigration

        return KafkaMigration(options)
    from .sqs.migration import SqsMigration

    return SqsMigration(options)


def _is_confirmed() -> bool:
    if not sys.stdin.isatty():
        return False
    print("Start? [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


if __name__ == "__main__":
    sys.exit(main())
