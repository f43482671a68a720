"""W1 and W2 beside an older version, with one client.

The machine's speed changes by more than versions differ. So both clusters are up, and take short turns.
"""

import json
from collections.abc import Iterator

from phalanx_harness import Cluster
from programs import Setup, output
from samples import Sample

SHARDS = 8
PAIRS = 15
TURN_S = 1
#: The field of each workload's result that is compared, and its title.
FIELDS = {
    "w1": ("send_ms_p50", "W1, confirmed, p50"),
    "w2": ("sent_per_second", "W2, sent/s"),
}


def measure(setup: Setup) -> Iterator[Sample]:
    if not setup.baseline:
        return
    with (
        Cluster(setup.phalanx, shards=SHARDS, wal="") as new,
        Cluster(setup.baseline, shards=SHARDS, wal="") as old,
    ):
        new.wait_preallocated()
        old.wait_preallocated()
        for workload, (field, title) in FIELDS.items():
            command = [setup.phalanx, "bench", workload, f"--seconds={TURN_S}", "--output=json"]
            for pair in range(setup.scaled(PAIRS)):
                order = [new, old] if pair % 2 else [old, new]
                results = {nodes: json.loads(output(*command, env=nodes.environment()))[0] for nodes in order}
                percent = 100 * results[new][field] / results[old][field]
                yield Sample("Beside the baseline", title, "% of the baseline's", percent)
