"""The manual's example for JavaScript."""

import subprocess
from pathlib import Path

from phalanx_harness import TIMEOUT_S, Cluster
from sdk import connection_string


def test_the_example_for_javascript_receives_its_message(phalanx, nodejs):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="servicebus") as node:
        node.ask("queue", "create", "orders")
        text = connection_string(node.gateway_addresses[1])
        command = [*nodejs, Path(__file__).with_name("example.js"), text]
        assert subprocess.check_output(command, text=True, timeout=TIMEOUT_S) == "three anvils\n"
