"""W2 while a backup is written to a file, beside W2 without.

Both take short turns on one cluster, because the machine's speed varies. Each shard has a part of the backlog.
A backup's first moments, with the pause of all shards, fall into the warm-up of `phalanx bench`.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import NamedTuple

from phalanx_harness import TIMEOUT_S, Cluster
from programs import Setup, output, started
from samples import Sample

SHARDS = 8
PAIRS = 6
#: Counted time of a turn, seconds.
TURN_S = 2
BODY_BYTES = 256
#: The backlog grows by a file of so many messages, which is sent again and again.
FILE_MESSAGES = 100_000
#: Limit of the backlog, which each node and the backup keep on disk.
BACKLOG_FILES_MAX = 160
#: The backlog is sized for a backup that takes so many times as long as a run of W2.
MARGIN = 1.5
MIB = 2**20
TABLE = "W2 and a backup"


class Turn(NamedTuple):
    sent_per_second: float
    send_ms_p99: float
    #: The whole run, with its warm-up.
    seconds: float


class Backup(NamedTuple):
    size_mib: float
    #: What it wrote while W2 ran.
    mib_per_second: float
    #: Whether it was still writing when W2 had ended.
    has_outlasted: bool


def measure(setup: Setup) -> Iterator[Sample]:
    with Cluster(setup.phalanx, shards=SHARDS, wal="") as nodes:
        nodes.ask("queue", "create", "backlog", f"--parts={SHARDS}")
        files = 1
        _fill(nodes, files)
        pairs = 0
        while pairs < setup.scaled(PAIRS):
            earlier = _w2(nodes) if pairs % 2 else None
            during, backup = _w2_during_backup(nodes)
            if not backup.has_outlasted:
                assert files < BACKLOG_FILES_MAX, "a backup of the largest backlog ends before W2"
                wanted = files * MARGIN * backup.mib_per_second * during.seconds / backup.size_mib
                added = min(max(1, round(wanted) - files), BACKLOG_FILES_MAX - files)
                print(f"not counted: the backup of {backup.size_mib:,.0f} MiB ended before W2", file=sys.stderr)
                _fill(nodes, added)
                files += added
                continue
            yield from _samples(earlier or _w2(nodes), during, backup)
            pairs += 1


def _samples(without: Turn, during: Turn, backup: Backup) -> Iterator[Sample]:
    for row, turn in [("without", without), ("during", during)]:
        yield Sample(TABLE, row, "Sent/s", turn.sent_per_second)
        yield Sample(TABLE, row, "Confirmed, p99 ms", turn.send_ms_p99)
    yield Sample(TABLE, "during", "Sent/s, ratio", during.sent_per_second / without.sent_per_second)
    yield Sample(TABLE, "during", "Backup, MiB/s", backup.mib_per_second)
    yield Sample(TABLE, "during", "Backup, MiB", backup.size_mib)


def _fill(nodes: Cluster, files: int) -> None:
    file = nodes.directory / "bodies"
    file.write_text("".join(os.urandom(BODY_BYTES // 2).hex() + "\n" for _ in range(FILE_MESSAGES)))
    for _ in range(files):
        nodes.ask(f"--timeout={TIMEOUT_S}", "send", "backlog", "--lines", "--file", file)
    nodes.wait_preallocated()
    os.sync()


def _w2(nodes: Cluster) -> Turn:
    command = [nodes.binary, "bench", "w2", f"--seconds={TURN_S}", "--output=json"]
    start = time.monotonic()
    (result,) = json.loads(output(*command, env=nodes.environment()))
    assert result["failed"] == 0, result
    return Turn(result["sent_per_second"], result["send_ms_p99"], time.monotonic() - start)


def _w2_during_backup(nodes: Cluster) -> tuple[Turn, Backup]:
    file = nodes.directory / "backup.phx"
    # The clock of the file's modification time.
    start = time.time()
    with started(nodes.binary, "backup", "create", file, env=nodes.environment(), stdout=subprocess.DEVNULL) as create:
        turn = _w2(nodes)
        try:
            written = file.with_suffix(".phx.partial").stat()
        except FileNotFoundError:
            written = file.stat()
        end = time.time()
        assert create.wait() == 0, "the backup has failed"
    complete = file.stat()
    file.unlink()
    # Otherwise the next turn would pay for freeing the file's blocks.
    os.sync()
    mib_per_second = written.st_size / MIB / (min(end, complete.st_mtime) - start)
    return turn, Backup(complete.st_size / MIB, mib_per_second, written.st_size < complete.st_size)
