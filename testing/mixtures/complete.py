"""Fails if a gateway has no adapter, and so no cells. It needs neither clients nor a binary, and runs in the gate."""

import re
import sys
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
#: The only place that lists the gateways.
HOST = FOLDER.parents[1] / "crates/host/src/lib.rs"

if __name__ == "__main__":
    source = HOST.read_text()
    gateways = re.findall(r"Protocol::of::<phalanx_gateway_(\w+)::", source)
    if not gateways or len(gateways) != source.count("Protocol::of"):
        sys.exit(f"cannot read PROTOCOLS in {HOST}: name each gateway by the path of its crate")
    adapters = [FOLDER / "adapters" / f"{gateway}.py" for gateway in gateways]
    if missing := [str(adapter) for adapter in adapters if not adapter.is_file()]:
        sys.exit(f"each gateway needs an adapter for the judge of mixtures; missing: {', '.join(missing)}")
