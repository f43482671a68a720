"""Checks deploy/prometheus and deploy/grafana with a real Prometheus that scrapes three nodes of the given binary.

The rules and their tests, the format of the nodes' pages, every expression of the dashboard and every metric of the
alerts; that a healthy cluster raises no alert, and a killed node one. A fourth node, alone in a job of its
own, has all gateways and a standby.
"""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request

from gateway_traffic import LAG, use_gateways
from phalanx_harness import ROOT, free_ports, wait_until
from phalanx_harness.watched import DASHBOARD, RULES, WatchedCluster, expression

#: The alerts that judge time, each with its histogram and its threshold in seconds.
LATENCY_ALERTS = {
    "PhalanxSlowDisk": ("phalanx_log_write_seconds", 0.1),
    "PhalanxSlowCommits": ("phalanx_commit_seconds", 0.5),
}


def check(watched: WatchedCluster) -> None:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    split = [panel["title"] for panel in panels].index("Gateways")
    expressions = [
        expression(target, "phalanx" if index < split else "gateways")
        for index, panel in enumerate(panels)
        for target in panel.get("targets", [])
    ]
    lag = f'phalanx_object_lag{{protocol="kafka", name="billing"}} == {LAG}'
    wait_until("the group has its lag", lambda: watched.query(lag))
    wait_until("all objects are read", lambda: watched.query("min(phalanx_objects_readable) == 1"))
    wait_until("there is an alert for the pushes", lambda: "PhalanxPushesFailing" in alerts(watched, "gateways"))
    assert "PhalanxGatewayErrors" not in alerts(watched, "gateways"), "the mistakes were those of clients"
    wait_until("the standby follows", lambda: watched.query("phalanx_standby_lag_seconds < 60"))
    metrics = sorted(set(re.findall(r"phalanx_\w+", RULES.read_text())))
    silent = [asked for asked in expressions + metrics if not watched.query(asked)]
    assert not silent, f"no data for {silent}"
    raised = alerts(watched)
    for alert, (histogram, threshold_s) in LATENCY_ALERTS.items():
        if has_slow_sample(watched, histogram, threshold_s):
            # Other tests share the disk and the processors, and then this alert is right.
            raised.discard(alert)
    assert not raised, f"alerts on a healthy cluster: {raised}"
    os.kill(watched.pids[3], signal.SIGKILL)
    wait_until("there is an alert for the killed node", lambda: "PhalanxNodeDown" in alerts(watched))
    print(f"{len(expressions)} expressions, {len(metrics)} metrics of alerts: all have data")


def alerts(watched: WatchedCluster, job: str = "phalanx") -> set[str]:
    raised = [alert["labels"] for alert in watched.ask("alerts")["alerts"]]
    return {labels["alertname"] for labels in raised if labels["job"] == job}


def has_slow_sample(watched: WatchedCluster, histogram: str, threshold_s: float) -> bool:
    """Whether a sample is outside all buckets that the alert takes for quick."""
    buckets = watched.query(f"sum by (le) ({histogram}_bucket)")
    counts = {float(bucket["metric"]["le"]): float(bucket["value"][1]) for bucket in buckets}
    return max(counts.values()) > max(count for bound, count in counts.items() if bound <= threshold_s)


def use(watched: WatchedCluster) -> None:
    """Two messages come and go and one is purged, so that everything has something to tell."""
    for words, text in [
        ("queue create orders", ""),
        ("send orders --lines", "1\n2\n"),
        ("consume orders --count 2", ""),
        ("send orders 3", ""),
        ("queue purge orders --yes", ""),
    ]:
        subprocess.run(watched.command(words), input=text, text=True, stdout=subprocess.DEVNULL, check=True)


def start_gateways(watched: WatchedCluster) -> str:
    """Returns the address of their node's metrics, after each has had a client."""
    options = ["--nodes", 1, "--port", 0, "--data", watched.directory / "gateways", "--output", "json"]
    dev = watched.start(watched.binary, "dev", *options, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert dev.stdout
    announced = json.loads(dev.stdout.readline())
    use_gateways(announced["gateways"])
    return str(announced["nodes"][0]["admin"])


def start_standby(watched: WatchedCluster) -> None:
    their_config = (watched.directory / "gateways/node-1/config.toml").read_text()
    (followed,) = re.findall(r'^peer = "(.*)"', their_config, re.MULTILINE)
    client, peer, admin = (f"127.0.0.1:{port}" for port in free_ports(3))
    config = watched.directory / "standby.toml"
    config.write_text(f"""
        node = {{ id = 1, data_dir = '{watched.directory}/standby', preallocate = false }}
        peers = [{{ id = 1, client = '{client}', peer = '{peer}' }}]
        client.listen = '{client}'
        peer.listen = '{peer}'
        admin.listen = '{admin}'
        cluster.standby_of = '{followed}'
    """)
    watched.start(watched.binary, "server", "--config", config)


def check_format(address: str) -> None:
    with urllib.request.urlopen(f"http://{address}/metrics") as page:
        # The names of kafka_exporter are not ours to choose.
        ours = b"".join(line for line in page if not re.match(rb"(# \w+ )?kafka_", line))
    subprocess.run(["promtool", "check", "metrics"], input=ours, check=True)


def main() -> None:
    folder = ROOT / "deploy/prometheus"
    subprocess.run(["promtool", "check", "config", folder / "prometheus.yml"], check=True)
    subprocess.run(["promtool", "test", "rules", folder / "phalanx.tests.yml"], check=True)
    with WatchedCluster(sys.argv[1]) as watched:
        check_format(watched.admin_addresses[1])
        use(watched)
        gateways = start_gateways(watched)
        start_standby(watched)
        watched.watch(gateways=gateways)
        check(watched)
        check_format(gateways)


if __name__ == "__main__":
    main()
