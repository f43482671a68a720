"""`--rehearse`: copies a sample of a queue to Phalanx, and leaves every message at the source.

Neither RabbitMQ nor SQS can browse a queue, so the sample is received and then released. The source counts
that as a delivery. Therefore a sample is read at most once in a run, and is released before it is sent.

The copies are not in the journal, so a later migration would add the same messages again. The journal only
records which queues were used, and the migration does not start until those are empty.
"""

from __future__ import annotations

from collections import Counter

import phalanx

from ..journal import Journal
from ..model import MigrationError, Report, Step
from ..output import explain
from . import target
from .outbox import BATCH_BYTES, TAKE_COUNT_MAX, queue_key, size_of
from .source import SAMPLE_BYTES, Backlog, Delivery, SourceQueue

#: The journal marks a rehearsed queue with its uid, and with this value once its migration has started.
MIGRATING = "migrating"


class QueueRehearsal:
    def __init__(
        self,
        name: str,
        source: SourceQueue,
        client: phalanx.Client,
        queue: str,
        journal: Journal,
        count_max: int,
        skip_reason: str,
    ) -> None:
        """The source is not read if there is a `skip_reason`."""
        self.name = name
        self._source = source
        self._client = client
        self._queue = queue
        self.confirmed_count = 0
        self.left_count: int | None = 0
        self._sampled_count = 0
        #: The number of messages that Phalanx cannot accept, by reason.
        self._rejections: Counter[str] = Counter()
        info = client.admin.queue_info(queue)
        self._count_max = count_max
        self._room_count = target.room(info)[0]
        #: Stays false if a signal stops the run before the turn of this queue.
        self._has_started = False
        #: Why the sample is smaller than was asked for, although the source has more; empty if it is not.
        self._shortfall = ""
        self._is_at_size_limit = False
        obstacle = _obstacle(journal, client, info)
        self._skip_reason = obstacle or _no_room(info) or skip_reason
        if not obstacle:
            # Also for a queue that is skipped, because it may receive the dead letters of another one.
            journal.put(_key(client, queue), info.queue.uid)

    def step(self, is_finishing: bool) -> Step:
        if self._skip_reason:
            return Step.DONE
        self._has_started = True
        # Counting delivers nothing, so the runner may retry it.
        backlog = self._source.backlog()
        try:
            deliveries = self._source.sample(min(self._count_max, self._room_count))
            self._sampled_count = len(deliveries)
            self._is_at_size_limit = sum(len(one.message.body) for one in deliveries) >= SAMPLE_BYTES
            self._shortfall = self._explain_shortfall(backlog)
            self._copy(deliveries)
        except phalanx.QueueFull:
            raise MigrationError("the queue in Phalanx is full: use a smaller --sample") from None
        except Exception as error:
            # The runner retries other errors, and each attempt would cost the sample another delivery.
            raise MigrationError(explain(error)) from None
        return Step.DONE

    def reset(self) -> None:
        self._source.release()

    def describe(self, report: Report) -> None:
        problems = [f"messages that cannot be migrated: {n:,}: {why}" for why, n in self._rejections.items()]
        if self._skip_reason:
            problems.append(f"not rehearsed: {self._skip_reason}")
        elif not self._has_started:
            problems.append("not rehearsed: the rehearsal was interrupted")
        elif self._shortfall and self._is_at_size_limit:
            # This limit is part of what a sample is, and no option raises it.
            report.notes.append(f"{self.name}: {self._shortfall}")
        elif self._shortfall:
            problems.append(self._shortfall)
        report.problems += [f"{self.name}: {problem}" for problem in problems]
        info = target.find_queue(self._client, self._queue)
        report.add(
            "queues",
            queue=self.name,
            sampled=self._sampled_count,
            copied=self.confirmed_count,
            rejected=self._rejections.total(),
            in_phalanx=target.depth(info) if info else None,
        )

    def _explain_shortfall(self, backlog: Backlog) -> str:
        """`backlog` is from before the sample was read."""
        if backlog.hidden and not backlog.ready and not self._sampled_count:
            return "not rehearsed: all of its messages are in flight or delayed"
        expected_count = min(self._count_max, backlog.ready)
        if self._sampled_count >= expected_count:
            return ""
        if self._is_at_size_limit:
            reason = f"a sample ends at {SAMPLE_BYTES >> 20} MiB"
        elif self._sampled_count >= self._room_count:
            reason = "the queue in Phalanx has no room for more"
        else:
            reason = "the source delivered no more in time"
        return f"only {self._sampled_count:,} of {expected_count:,} messages were sampled: {reason}"

    def _copy(self, deliveries: list[Delivery]) -> None:
        self._rejections.update(one.defect for one in deliveries if one.defect)
        self._send([one.message for one in deliveries if not one.defect])

    def _send(self, messages: list[phalanx.Message]) -> None:
        """Halves a batch that is too large, and one that is rejected, to find the invalid message."""
        if not messages:
            return
        fits = len(messages) <= TAKE_COUNT_MAX and sum(map(size_of, messages)) <= BATCH_BYTES
        if fits or len(messages) == 1:
            try:
                self._client.send_batch(self._queue, messages)
                self.confirmed_count += len(messages)
                return
            except phalanx.Invalid as error:
                if len(messages) == 1:
                    self._rejections[str(error)] += 1
                    return
        middle = len(messages) // 2
        self._send(messages[:middle])
        self._send(messages[middle:])


def plan_queue(
    journal: Journal, client: phalanx.Client, info: phalanx.QueueInfo | None, skip_reason: str
) -> list[str]:
    """The problems that a rehearsal will have with a queue. `info` is `None` if Phalanx lacks the queue."""
    reason = _obstacle(journal, client, info) or _no_room(info) or skip_reason
    return [f"not rehearsed: {reason}"] if reason else []


def _no_room(info: phalanx.QueueInfo | None) -> str:
    return "the queue in Phalanx has no room for a message" if info and not target.room(info)[0] else ""


def _obstacle(journal: Journal, client: phalanx.Client, info: phalanx.QueueInfo | None) -> str:
    """Why copies in this queue could mix with real messages; empty if they cannot."""
    # A journal of release 0.2 has no marks, and has progress only for queues of which a message has moved.
    if info and (
        journal.get(_key(client, info.queue.name)) == MIGRATING
        or journal.get(queue_key(client.namespace, info.queue.name))
    ):
        return "its migration has already started"
    if info and target.depth(info):
        return "the queue in Phalanx is not empty"
    return ""


def require_no_copies(journal: Journal, client: phalanx.Client, info: phalanx.QueueInfo | None) -> None:
    """Fails if the queue may still hold the copies of a rehearsal."""
    if info and target.depth(info) and journal.get(_key(client, info.queue.name)) == info.queue.uid:
        raise MigrationError(
            f"the queue {info.queue.name} in the namespace {client.namespace} was used for a rehearsal and "
            "is not empty, so its messages would arrive twice: consume or purge the copies first"
        )


def end_rehearsal(journal: Journal, client: phalanx.Client, info: phalanx.QueueInfo) -> None:
    """Called before a migration fills the queue: from then on, its messages are not copies."""
    require_no_copies(journal, client, info)
    if journal.get(_key(client, info.queue.name)) != MIGRATING:
        journal.put(_key(client, info.queue.name), MIGRATING)


def _key(client: phalanx.Client, queue: str) -> str:
    return f"use of {queue_key(client.namespace, queue)}"
