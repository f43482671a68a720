"""Runs jobs on a fixed number of threads, retries them, and shows progress."""

from __future__ import annotations

import contextlib
import signal
import threading
import time
from dataclasses import dataclass

from .model import Job, Migration, MigrationError, Step
from .output import cell, explain, note

TICK_S = 0.05
IDLE_PAUSE_S = 0.25
RETRY_PAUSE_S_MAX = 30
#: Without `--follow`, a job is abandoned after this many consecutive failures.
FAILURES_MAX = 5
PROGRESS_INTERVAL_S = 2
#: How often a followed source is searched for new queues and topics.
DISCOVERY_INTERVAL_S = 30
#: With very many queues or topics, discovery takes at most this fraction of the time.
DISCOVERY_SHARE = 0.1
SIGNALS = (signal.SIGINT, signal.SIGTERM)


@dataclass
class _ScheduledJob:
    job: Job
    due_s: float = 0
    failure_count: int = 0
    is_done: bool = False


class Runner:
    def __init__(self, migration: Migration, worker_count: int, is_following: bool) -> None:
        self._migration = migration
        self._worker_count = worker_count
        self._is_following = is_following
        self._is_finishing = not is_following
        self._is_stopping = False
        #: Only appended to. A job stays on its thread, because pika's connections must.
        self._jobs: list[_ScheduledJob] = []
        self._failures: list[str] = []
        self._shown_s = time.monotonic()
        self._shown_count = 0
        self._discovery_s = 0.0
        self._shown_line = ""

    def run(self) -> list[str]:
        """Runs all jobs to their end. Returns an error message for each job that has failed."""
        self._discover()
        handlers = {number: signal.signal(number, self._on_signal) for number in SIGNALS}
        workers = [threading.Thread(target=self._work, args=[index]) for index in range(self._worker_count)]
        for worker in workers:
            worker.start()
        try:
            if not self._is_finishing:
                self._follow()
            while not self._is_stopping and not all(entry.is_done for entry in self._jobs):
                self._tick()
        finally:
            self._is_stopping = True
            for number, handler in handlers.items():
                signal.signal(number, handler)
            for worker in workers:
                worker.join()
        return self._failures

    def _on_signal(self, *_: object) -> None:
        self._is_stopping = not self._is_following
        self._is_following = False

    def _follow(self) -> None:
        note("following the source; stop its producers, and then press Ctrl-C")
        while not self._is_finishing:
            deadline_s = time.monotonic() + max(DISCOVERY_INTERVAL_S, self._discovery_s / DISCOVERY_SHARE)
            while self._is_following and time.monotonic() < deadline_s:
                self._tick()
            is_last = not self._is_following
            try:
                self._discover()
            except Exception as error:
                note(f"cannot check the source for changes: {explain(error)}")
            self._is_finishing = is_last
        note("catching up; Ctrl-C stops at once")

    def _discover(self) -> None:
        began_s = time.monotonic()
        for job in self._migration.prepare():
            self._shown_count += job.confirmed_count
            self._jobs.append(_ScheduledJob(job))
        self._discovery_s = time.monotonic() - began_s

    def _tick(self) -> None:
        time.sleep(TICK_S)
        elapsed_s = time.monotonic() - self._shown_s
        if elapsed_s < PROGRESS_INTERVAL_S:
            return
        confirmed = sum(entry.job.confirmed_count for entry in self._jobs)
        counts = [entry.job.left_count for entry in self._jobs]
        left = None if None in counts else sum(count or 0 for count in counts)
        rate = (confirmed - self._shown_count) / elapsed_s
        line = f"{confirmed:,} confirmed, {cell(left)} left, {rate:,.0f} per second"
        if line != self._shown_line:
            note(line)
        self._shown_s += elapsed_s
        self._shown_count = confirmed
        self._shown_line = line

    def _work(self, index: int) -> None:
        while not self._is_stopping:
            own = self._jobs[index :: self._worker_count]
            due = [entry for entry in own if not entry.is_done and entry.due_s <= time.monotonic()]
            for entry in due:
                if not self._is_stopping:
                    self._step(entry)
            if not due:
                time.sleep(TICK_S)
        for entry in self._jobs[index :: self._worker_count]:
            _reset(entry.job)

    def _step(self, entry: _ScheduledJob) -> None:
        try:
            step = entry.job.step(self._is_finishing)
        except Exception as error:
            _reset(entry.job)
            entry.failure_count += 1
            text = f"{entry.job.name}: {explain(error)}"
            is_exhausted = self._is_finishing and entry.failure_count >= FAILURES_MAX
            if is_exhausted or isinstance(error, MigrationError):
                self._failures.append(text)
                entry.is_done = True
            note(f"{text}; {'giving up' if entry.is_done else 'retrying'}")
            entry.due_s = time.monotonic() + min(2 ** (entry.failure_count - 1), RETRY_PAUSE_S_MAX)
            return
        entry.failure_count = 0
        entry.is_done = step is Step.DONE
        entry.due_s = time.monotonic() + (IDLE_PAUSE_S if step is Step.IDLE else 0)


def _reset(job: Job) -> None:
    # A connection that cannot be closed is broken, and then the source takes its messages back anyway.
    with contextlib.suppress(Exception):
        job.reset()
