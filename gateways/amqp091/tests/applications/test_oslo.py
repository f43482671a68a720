"""OpenStack's oslo.messaging runs unmodified, with streams for its broadcasts, while each node is killed."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from phalanx_harness import NODES, Cluster, wait_until

SERVICE = Path(__file__).with_name("with_oslo.py")
SERVERS = ["east", "west"]


def test_each_call_is_answered_and_each_server_gets_each_broadcast(phalanx, tmp_path):
    with Cluster(phalanx, gateway="amqp") as cluster, ExitStack() as stack:
        hosts = ",".join(f"guest:guest@127.0.0.1:{port}" for port in cluster.gateway_ports.values())

        def start(name):
            output = stack.enter_context((tmp_path / name).open("w"))
            command = [sys.executable, SERVICE, f"rabbit://{hosts}/", name]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, text=True)
            stack.callback(process.wait)
            stack.callback(process.kill)
            return process

        def printed(name):
            return (tmp_path / name).read_text().split()

        def exchange(texts):
            print(*texts, sep="\n", file=client.stdin, flush=True)
            wait_until("the calls are answered", lambda: {text.upper() for text in texts} <= set(printed("client")))
            wait_until("the broadcasts have come", lambda: all(set(texts) <= set(printed(one)) for one in SERVERS))

        for name in SERVERS:
            start(name)
        wait_until("both servers listen", lambda: cluster.metric_sum("phalanx_amqp_consumers") == 3 * len(SERVERS))
        client = start("client")
        exchange([f"calm-{number}" for number in range(20)])
        assert cluster.ask("topic", "info", "compute_fanout")["stored"] == 20
        for node in NODES:
            with cluster.killed(node):
                exchange([f"without-{node}-{number}" for number in range(20)])
