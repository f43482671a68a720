"""Verifies a moved queue by comparing the counts of the source, the journal and Phalanx."""

from __future__ import annotations

from ..model import Report
from ..output import explain
from . import target
from .mover import QueueMover, counters


def compare(mover: QueueMover, report: Report, total: int | None = 0) -> None:
    """`total` is another count of all messages at the source, if its backlog does not show them all."""
    progress = mover.outbox.progress
    problems = list(mover.refusals.values())
    left = _left_at_source(mover, total, problems)
    if unsent := len(mover.outbox.unsent()):
        problems.append(f"{unsent:,} messages in the journal are not yet confirmed by Phalanx")
    changes: dict[str, int] = {}
    held = None
    try:
        info = target.find_queue(mover.client, mover.queue)
        if info is None or info.queue.uid != progress.queue_uid:
            problems.append(f"the queue in Phalanx was deleted after {progress.confirmed_count:,} messages")
        else:
            changes = {key: count - progress.baseline[key] for key, count in counters(info).items()}
            held = target.depth(info)
    except Exception as error:
        problems.append(f"Phalanx cannot be read: {explain(error)}")
    if changes and changes["sent"] < progress.confirmed_count:
        problems.append(f"Phalanx got {changes['sent']:,} of {progress.confirmed_count:,} messages")
    if changes.get("dropped"):
        problems.append(f"Phalanx has dropped {changes['dropped']:,} messages at the queue's length limit")
    if changes.get("vanished", 0) > 0:
        problems.append(f"{changes['vanished']:,} messages were purged, deleted or moved in Phalanx")
    if changes.get("expired"):
        report.notes.append(f"{mover.name}: {changes['expired']:,} messages have expired in Phalanx")
    report.problems += [f"{mover.name}: {problem}" for problem in problems]
    report.add(
        "queues",
        queue=mover.name,
        left_at_source=left,
        moved=progress.confirmed_count,
        arrived=changes.get("sent"),
        in_phalanx=held,
        repeats_dropped=progress.recognised_count,
        possible_duplicates=progress.duplicate_count,
    )


def _left_at_source(mover: QueueMover, total: int | None, problems: list[str]) -> int | None:
    try:
        backlog = mover.source.backlog()
    except Exception as error:
        problems.append(f"the source cannot be read: {explain(error)}")
        return None
    if total is None:
        problems.append("the source does not report its message count")
        return None
    hidden = max(backlog.hidden, total - backlog.ready)
    if left := backlog.ready + hidden:
        cause = f": {mover.obstacle}" if mover.obstacle else ""
        problems.append(f"{left:,} left at the source, of which {hidden:,} in flight or delayed{cause}")
    elif backlog.consumers:
        problems.append("the queue still has consumers at the source")
    return left
