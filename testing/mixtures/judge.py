"""Judges every mixture of two protocols: one creates a queue or topic, and the other uses it.

    testing/harness/run testing/mixtures/judge.py [--only REGEX] [--verbose]

PHALANX_BINARY names the binary. docs/internals/gateway-tests.md describes the rules.
"""

from __future__ import annotations

import argparse
import importlib
import itertools
import logging
import os
import pkgutil
import random
import re
import sys
import time
import traceback
import warnings
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import adapters
import node
import rules
import table
from adapter import Adapter, gaps
from phalanx_harness import repository
from scene import Fault, Scene

#: Cells that run at the same time. Most of them wait.
CELLS_AT_ONCE = 32
#: How long a cell waits for a message, seconds. Only a cell that fails waits so long.
PATIENCE_S = 60


class Result(NamedTuple):
    cell: rules.Cell
    #: Whether the operation worked or was refused. `None` if a rule was broken.
    has_worked: bool | None
    steps: list[str]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", metavar="REGEX", help="play only the cells whose title matches, without the table")
    parser.add_argument("--verbose", action="store_true", help="also print the steps of the cells that pass")
    parser.add_argument("--patience", type=float, default=PATIENCE_S, metavar="SECONDS", help="wait for a message")
    options = parser.parse_args()
    isolate()
    protocols = load_adapters()
    pairs = [
        pair for first, second in itertools.permutations(protocols, 2) for pair in itertools.product(first, second)
    ]
    cells = [cell for pair in pairs for cell in rules.cells(*pair) if re.search(options.only or "", str(cell))]
    assert cells, "no cell matches"

    started = time.monotonic()
    with node.started(repository.binary()) as dev, ThreadPoolExecutor(CELLS_AT_ONCE) as threads:
        # Neighbours wait for the same things, so a mixed order keeps the processors busy.
        order = random.Random(0).sample(range(len(cells)), len(cells))
        playing = {number: threads.submit(play, dev, cells[number], number, options.patience) for number in order}
        results = [playing[number].result() for number in range(len(cells))]

    for cell, has_worked, steps in results:
        if has_worked is None or options.verbose:
            verdict = {None: "FAULT", True: "works", False: "refused"}[has_worked]
            print(f"{verdict} {cell}", *steps, sep="\n    ")
    faults = sum(result.has_worked is None for result in results)
    is_documented = True
    if not options.only:
        outcomes = [(result.cell, result.has_worked) for result in results]
        is_documented = table.report([adapter for protocol in protocols for adapter in protocol], outcomes)
    refused = sum(result.has_worked is False for result in results)
    print(f"{len(cells)} cells in {time.monotonic() - started:.0f} s: {refused} refused, {faults} with a fault")
    return 0 if is_documented and not faults else 1


def isolate() -> None:
    """Keeps the clients away from the developer's own accounts and proxies, and their logs out of the report."""
    prefixes = ("AWS_", "AZURE_", "GOOGLE_", "GCLOUD_", "CLOUDSDK_", "PUBSUB_", "SERVICEBUS_")
    for name in [name for name in os.environ if name.startswith(prefixes) or name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        NO_GCE_CHECK="true",
        # No client uses TLS, but Proton would read the system's certificates for each connection.
        SSL_CERT_FILE=os.devnull,
        GRPC_VERBOSITY="NONE",
        GRPC_ENABLE_FORK_SUPPORT="0",
    )
    logging.disable()
    warnings.simplefilter("ignore")


def load_adapters() -> list[list[type[Adapter]]]:
    """The adapters of each protocol. Fails if one lacks a kind of object or an operation, and does not say why."""
    protocols = []
    for found in pkgutil.iter_modules(adapters.__path__):
        module = importlib.import_module(f"adapters.{found.name}")
        kinds = [module.QUEUES, module.TOPICS]
        assert all(kinds), f"{found.name} must say why it lacks a kind of object"
        protocols.append([kind for kind in kinds if not isinstance(kind, str)])
        for adapter in protocols[-1]:
            assert not gaps(adapter), f"{adapter.__name__} must either have these, or say why not: {gaps(adapter)}"
    return protocols


def play(dev: node.Node, cell: rules.Cell, number: int, patience_s: float) -> Result:
    scene = Scene(dev, cell.owner, cell.other, f"mix{number}x", patience_s)
    try:
        with scene.cleanup:
            return Result(cell, cell.play(scene), scene.steps)
    except Fault as fault:
        scene.steps.append(f"=> {fault}")
    except Exception as error:
        place = traceback.extract_tb(error.__traceback__)
        ours = [f"{frame.name}:{frame.lineno}" for frame in place if frame.filename.startswith(sys.path[0])]
        scene.steps.append(f"=> {type(error).__name__}: {' '.join(str(error).split())[:600]} (in {', '.join(ours)})")
    return Result(cell, None, scene.steps)


if __name__ == "__main__":
    sys.exit(main())
