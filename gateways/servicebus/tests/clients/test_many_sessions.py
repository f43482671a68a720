"""Many sessions on three nodes, with @azure/service-bus. `--sessions` and `--receivers` set the sizes."""

import subprocess
from pathlib import Path

import pytest
from phalanx_harness import Cluster
from sdk import connection_string, plain_administration


@pytest.mark.slow
def test_many_sessions_change_hands_with_their_order_and_state(phalanx, pytestconfig, nodejs):
    with Cluster(phalanx, shards=1, gateway="servicebus") as nodes:
        plain_administration(nodes.gateway_addresses[1]).create_queue("sessions", requires_session=True)
        texts = map(connection_string, nodes.gateway_addresses.values())
        counts = map(str, [pytestconfig.option.sessions, pytestconfig.option.receivers])
        subprocess.run([*nodejs, Path(__file__).with_name("many_sessions.js"), *counts, *texts], check=True)
        info = nodes.ask("queue", "info", "sessions")
        assert info["ready"] + info["leased"] == 0, info
