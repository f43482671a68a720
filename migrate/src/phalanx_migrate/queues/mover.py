"""Moves one queue: receives a batch, journals it, sends it, and only then removes it from the source.

Nothing is received while the journal has unsent messages. This preserves the order, and keeps a target that
is down or full from using up the source's delivery limit.
"""

from __future__ import annotations

import time

import phalanx

from ..journal import Journal
from ..model import MigrationError, Step
from ..output import note
from . import target
from .outbox import BATCH_BYTES, TAKE_COUNT_MAX, Outbox, Progress, queue_key, size_of
from .rehearsal import end_rehearsal
from .source import Backlog, Delivery, SourceQueue

#: A queue is abandoned after Phalanx has rejected this many of its messages.
REFUSED_COUNT_MAX = 100
#: How long a queue remembers an idle producer.
PRODUCER_MEMORY_S = 7 * 24 * 3600


class QueueMover:
    def __init__(
        self,
        name: str,
        source: SourceQueue,
        client: phalanx.Client,
        queue: str,
        journal: Journal,
        left: int | None,
    ) -> None:
        self.name = name
        self.source = source
        self.client = client
        self.queue = queue
        info = client.admin.queue_info(queue)
        end_rehearsal(journal, client, info)
        initial = Progress(info.queue.uid, counters(info))
        self.outbox = Outbox(journal, queue_key(client.namespace, queue), initial)
        self.confirmed_count = self.outbox.progress.confirmed_count
        self.left_count = left
        #: Why the transfer is waiting; empty if it is not.
        self.obstacle = ""
        #: The reason for each skipped message, by fingerprint.
        self.refusals: dict[bytes, str] = {}
        #: Receipts of the messages that are not yet removed from the source, by journal id.
        self._receipts: dict[int, str] = {}
        self._batch_count_max = TAKE_COUNT_MAX
        self._body_budget = target.BodyBudget(client)
        self._goal_count: int | None = None
        self._idle_since_s: float | None = None

    def step(self, is_finishing: bool) -> Step:
        backlog = self.source.backlog()
        self.left_count = backlog.ready + backlog.hidden
        unsent = self.outbox.unsent()
        if is_finishing and self._goal_count is None:
            self._goal_count = self.confirmed_count + self.left_count + len(unsent)
        if not self._flush(unsent):
            return self._wait("the queue in Phalanx is full", is_finishing)
        # The consumer may be that of a killed run, whose messages must be requeued first.
        if backlog.consumers:
            return self._wait("the queue has consumers at the source", is_finishing)
        if not self.left_count and is_finishing:
            # Counts may be approximate, so only an empty receive ends the job.
            return Step.BUSY if self._move(1, backlog) else Step.DONE
        count_max = self.outbox.progress.take_count
        if backlog.ready:
            count_max = min(count_max, target.room(self._info())[0])
        if not count_max:
            return self._wait("the queue in Phalanx is full", is_finishing)
        if not self._move(count_max, backlog):
            return self._wait("", is_finishing)
        # A source with active producers may never become empty.
        is_past_goal = self._goal_count is not None and self.confirmed_count > self._goal_count
        return Step.DONE if is_past_goal and backlog.ready < count_max and not backlog.hidden else Step.BUSY

    def reset(self) -> None:
        try:
            # A part that was too small to remove is already in Phalanx, and must not return to the source.
            self._remove_confirmed(self.outbox.unsent(), count_min=1)
        finally:
            self._receipts.clear()
            self.source.release()

    def _wait(self, obstacle: str, is_finishing: bool) -> Step:
        if obstacle and obstacle != self.obstacle:
            note(f"{self.name}: waiting, because {obstacle}")
        self.obstacle = obstacle
        self._idle_since_s = self._idle_since_s or time.monotonic()
        is_over = time.monotonic() - self._idle_since_s > self.source.patience_s
        return Step.DONE if is_finishing and is_over else Step.IDLE

    def _move(self, count_max: int, backlog: Backlog) -> bool:
        """Returns whether the source had anything new."""
        deliveries: list[Delivery] = []
        refused_count = len(self.refusals)
        for delivery in self.source.take(count_max, backlog):
            if delivery.fingerprint in self.refusals:
                continue
            if delivery.defect:
                self._skip(delivery.fingerprint, delivery.message, delivery.defect)
            else:
                deliveries.append(delivery)
        if deliveries:
            self.obstacle = ""
            self._idle_since_s = None
            self._receipts.update(zip(self.outbox.add(deliveries), (one.receipt for one in deliveries)))
            self._flush(self.outbox.unsent())
        if len(self.refusals) >= REFUSED_COUNT_MAX:
            raise MigrationError(f"Phalanx has rejected {len(self.refusals)} messages")
        return bool(deliveries) or len(self.refusals) > refused_count

    def _flush(self, unsent: dict[int, phalanx.Message]) -> bool:
        """Sends the messages that fit, and removes them from the source. Returns whether all were sent."""
        while unsent and self._send_batch(unsent):
            self._idle_since_s = None
        self._remove_confirmed(unsent, self.source.removal_count_min if unsent else 1)
        return not unsent

    def _remove_confirmed(self, unsent: dict[int, phalanx.Message], count_min: int) -> None:
        confirmed = [row_id for row_id in self._receipts if row_id not in unsent]
        if len(confirmed) >= count_min:
            self.source.remove([self._receipts.pop(row_id) for row_id in confirmed])
            self.outbox.mark_removed(confirmed)

    def _send_batch(self, unsent: dict[int, phalanx.Message]) -> bool:
        """Sends one batch, and deletes settled messages from `unsent`. Returns false if the queue is full."""
        info = self._info()
        is_retry = self.outbox.progress.pending_count > 0
        if is_retry and time.time() - self.outbox.progress.pending_since_s > PRODUCER_MEMORY_S:
            self.outbox.replace_producer(may_be_stored=True)
            return True
        if not is_retry:
            if not (count := self._fitting_count(info, list(unsent.values()))):
                return False
            self.outbox.begin_batch(count)
        progress = self.outbox.progress
        ids = list(unsent)[: progress.pending_count]
        try:
            self.client.send_numbered(
                self.queue,
                [unsent[row_id] for row_id in ids],
                producer_id=bytes.fromhex(progress.producer_id),
                number=progress.batch_number,
            )
        except phalanx.QueueFull:
            self.outbox.end_batch([])
            return False
        except phalanx.ProducerForgotten, phalanx.SequenceGap:
            self.outbox.replace_producer(may_be_stored=is_retry)
        except phalanx.Invalid as error:
            self.outbox.replace_producer(may_be_stored=False)
            # A batch is rejected as a whole, so it is halved until the invalid message is found.
            self._batch_count_max = max(len(ids) // 2, 1)
            if len(ids) == 1:
                self._receipts.pop(ids[0], None)
                self._skip(self.outbox.forget(ids[0]), unsent.pop(ids[0]), str(error))
        else:
            self.outbox.end_batch(ids)
            self.confirmed_count = self.outbox.progress.confirmed_count
            self._batch_count_max = min(2 * self._batch_count_max, TAKE_COUNT_MAX)
            self._body_budget.spend([unsent.pop(row_id) for row_id in ids])
        return True

    def _fitting_count(self, info: phalanx.QueueInfo, messages: list[phalanx.Message]) -> int:
        """How many of the messages fit. A `drop-head` queue would confirm more than it keeps."""
        count_max, free_bytes = target.room(info)
        free_for_bodies = self._body_budget.free_bytes(info, len(messages[0].body))
        messages = messages[: min(count_max, self._batch_count_max)]
        size = 0
        for count, message in enumerate(messages):
            size += size_of(message)
            free_for_bodies -= len(message.body)
            if size > free_bytes or free_for_bodies < 0 or (count and size > BATCH_BYTES):
                return count
        return len(messages)

    def _skip(self, fingerprint: bytes, message: phalanx.Message, reason: str) -> None:
        path = self.outbox.save_refused(fingerprint, message)
        self.refusals[fingerprint] = f"a message stays at the source, with a copy in {path}: {reason}"
        note(f"{self.name}: {self.refusals[fingerprint]}")

    def _info(self) -> phalanx.QueueInfo:
        info = target.find_queue(self.client, self.queue)
        if info is None or info.queue.uid != self.outbox.progress.queue_uid:
            raise MigrationError("the queue in Phalanx was deleted; to start over, use another --state")
        return info


def counters(info: phalanx.QueueInfo) -> dict[str, int]:
    ended = info.acked_total + info.expired_total + info.dropped_total + info.dead_lettered_total
    # A consumer that rejects a message may end it without any of these counters.
    received = info.delivered_total - info.redelivered_total
    rejected_max = max(0, received - info.acked_total - info.leased)
    return {
        "sent": info.sent_total,
        "expired": info.expired_total,
        "dropped": info.dropped_total,
        "vanished": max(0, info.sent_total - target.depth(info) - ended - rejected_max),
    }
