"""What a node uses, and whether that levels off."""

import contextlib
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from phalanx_harness.usage import memory_mib

#: Growth below this share of a figure is noise, however long the run.
NOISE_SHARE = 0.05
#: With fewer samples, a third of the run would be a single one.
SAMPLES_MIN = 6


class Usage(NamedTuple):
    memory_mib: int
    open_files: int
    #: Of the data directory, like `disk_mib`.
    files: int
    disk_mib: int


#: Growth below this is noise, too: an allocator's arena, the connections of a few lives, a checkpoint's
#: files.
NOISE = Usage(memory_mib=4, open_files=10, files=4, disk_mib=4)


def _bytes_by_inode(folder: Path) -> dict[int, int]:
    taken = {}
    for path in [folder, *folder.rglob("*")]:
        with contextlib.suppress(FileNotFoundError):
            if path.is_file():
                # The log and the value log share some files.
                status = path.stat()
                taken[status.st_ino] = status.st_blocks * 512
    return taken


def parts_mib(data: Path) -> dict[str, int]:
    """What each entry of a data directory takes, to tell what has grown."""
    return {part.name: sum(_bytes_by_inode(part).values()) >> 20 for part in sorted(data.iterdir())}


def usage_of(pid: int, data: Path) -> Usage:
    taken = _bytes_by_inode(data)
    open_files = len(list(Path(f"/proc/{pid}/fd").iterdir()))
    return Usage(memory_mib(pid), open_files, len(taken), sum(taken.values()) >> 20)


def growth(samples: Sequence[Usage]) -> list[str]:
    """The figures whose median in the last third of the samples is above that of the third before.

    The first third is for caches to fill, and for the first of what is remembered to expire.
    """
    assert len(samples) >= SAMPLES_MIN
    third = len(samples) // 3
    grown = []
    for name, noise, values in zip(Usage._fields, NOISE, zip(*samples)):
        # Never the mean of two samples, since one may have caught the memory of a password hash.
        middle = statistics.median_low(values[-2 * third : -third])
        last = statistics.median_low(values[-third:])
        if last - middle > max(noise, middle * NOISE_SHARE):
            grown.append(f"{name} grew from {middle} to {last}")
    return grown
