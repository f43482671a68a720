"""Programs that keep a cluster busy and record what it has confirmed, and a backup in the middle of their work."""

import itertools
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from phalanx_harness import TIMEOUT_S, wait_until
from protocols import BATCH

#: Messages in each retry loop.
LOOP_MESSAGES = 40
#: A consumer has settled so many messages when the backup begins.
WARM_UP_MESSAGES = 2 * BATCH
#: Producers of a protocol whose client sends one message at a time.
UNBATCHED_PRODUCERS = 5
#: After so many bytes of the backup, its reader waits until all programs have made progress.
STEP_BYTES = 8 * 2**20
#: Pause of a consumer that has had its share, seconds.
IDLE_S = 0.01


class Program:
    """A user with its queue. Its credentials are issued once, by the original cluster."""

    def __init__(self, kind, nodes):
        self.kind = kind
        self.credentials = kind.create_user(nodes)
        self._numbers = itertools.count()
        self.confirmed = []
        self.received = []
        #: What was confirmed before the backup began.
        self.confirmed_before = set()
        with self.connect(nodes) as client:
            client.create()

    def connect(self, nodes):
        return self.kind(nodes, self.credentials)

    def backup_begins(self):
        self.confirmed_before = set(self.confirmed)

    def send(self, client, count):
        bodies = [f"{self.kind.name} {next(self._numbers)}" for _ in range(count)]
        client.send(bodies)
        self.confirmed += bodies


class Flow(Program):
    """Producers that never pause, and a consumer that leaves a backlog, however slow the backup is."""

    def __init__(self, kind, nodes):
        super().__init__(kind, nodes)
        producers = 1 if kind.sends_batches else UNBATCHED_PRODUCERS
        self.tasks = [self._produce] * producers + [self._consume]
        self.settled_before = set()

    def is_warm(self):
        # The consumer takes whole batches, so it may exceed its share by one.
        return len(self.received) >= WARM_UP_MESSAGES and len(self.confirmed) > 4 * BATCH

    def progress(self):
        return len(self.confirmed)

    def backup_begins(self):
        super().backup_begins()
        self.settled_before = set(self.received)

    def _produce(self, client):
        self.send(client, BATCH if self.kind.sends_batches else 1)

    def _consume(self, client):
        share = 0.75 * len(self.confirmed_before) if self.confirmed_before else 0.5 * len(self.confirmed)
        if len(self.received) >= share:
            time.sleep(IDLE_S)
        elif batch := client.receive():
            bodies, receipts = zip(*batch)
            client.settle(receipts)
            self.received += bodies


class Loop(Program):
    """A worker that rejects every message, so that all keep going round between two shards."""

    def __init__(self, kind, nodes):
        super().__init__(kind, nodes)
        self.tasks = [self._reject]
        with self.connect(nodes) as client:
            self.send(client, LOOP_MESSAGES)

    def is_warm(self):
        """Whether a message has come back."""
        return len(self.received) > LOOP_MESSAGES

    def progress(self):
        return len(self.received)

    def _reject(self, client):
        if batch := client.receive():
            bodies, receipts = zip(*batch)
            client.reject(receipts)
            self.received += bodies


def back_up_under_load(nodes, programs, file):
    """The programs stop when the backup has ended. An error of any of them is raised here."""
    stop = threading.Event()
    tasks = [(program, task) for program in programs for task in program.tasks]

    def repeat(program, task):
        with program.connect(nodes) as client:
            while not stop.is_set():
                task(client)

    def wait_for_each(what, condition):
        def holds():
            for future in running:
                if future.done():
                    future.result()
            return condition(program)

        for program in programs:
            wait_until(f"{program.kind.name} {what}", holds)

    with ThreadPoolExecutor(len(tasks)) as threads:
        running = [threads.submit(repeat, *task) for task in tasks]
        try:
            wait_for_each("is warm", lambda program: program.is_warm())
            for program in programs:
                program.backup_begins()
            # A pipe, so that messages move between the reads of two shards even on a fast machine.
            command = [nodes.binary, "backup", "create", "-"]
            with subprocess.Popen(command, env=nodes.environment(), stdout=subprocess.PIPE) as backup:
                while step := backup.stdout.read(STEP_BYTES):
                    file.write(step)
                    if len(step) == STEP_BYTES:
                        goals = {program: program.progress() + BATCH for program in programs}
                        wait_for_each("goes on during the backup", lambda program: program.progress() >= goals[program])
                assert backup.wait(TIMEOUT_S) == 0, "the backup has failed"
        finally:
            stop.set()
            for program in programs:
                print(f"{program.kind.name}: {len(program.confirmed)} confirmed, {len(program.received)} received")
        for future in running:
            future.result()
