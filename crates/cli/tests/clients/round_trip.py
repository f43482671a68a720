"""`export` then `apply` gives each protocol's own client the same objects: round_trip.py BINARY

In between, the commands for objects answer an operator's questions about them.
"""

import importlib
import json
import multiprocessing
import os
import subprocess
import sys
import tempfile
import warnings
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pika
from phalanx.testing import DevCluster
from phalanx_harness import ROOT, TIMEOUT_S, wait_until
from phalanx_harness.cluster import clean_environment

GATEWAYS = ["amqp091", "amqp10", "ibmmq", "kafka", "pubsub", "servicebus", "sqs"]
# What people add natively to the objects of gateways.
ADDITIONS = [
    "queue create archive --colocate-with shipping --dead-letter strays",
    "queue update printing --annotation team=print --dedup-window 7m",
    "subscription create clicks~7 audit --lease 2m",
    "binding create clicks~7 archived --to archive",
    "schedule create strays yearly --cron @yearly sweep",
    "schedule pause strays yearly",
]


class Cluster(DevCluster):
    def variables(self):
        return clean_environment() | self.environment | {"PHALANX": sys.argv[1]}

    def run(self, line, *words, status=0):
        command = [sys.argv[1], *line.split(), *words]
        done = subprocess.run(command, env=self.variables(), input="", capture_output=True, text=True)
        assert status in (None, done.returncode), done
        return done

    def ask(self, line, *words):
        return json.loads(self.run(f"--output json {line}", *words).stdout)


def call(gateway, function, variables):
    """Each gateway has a process of its own, because their modules have the same names."""
    sys.path.insert(0, str(ROOT / "gateways" / gateway / "tests/clients"))
    return getattr(importlib.import_module("objects"), function)(variables)


def call_all(clients, function, cluster):
    calls = {name: pool.submit(call, name, function, cluster.variables()) for name, pool in clients.items()}
    return {name: future.result(TIMEOUT_S) for name, future in calls.items()}


def stored(cluster):
    """The native view, which shows what neither the file nor a client may mention."""
    lists = ["queue list", "topic list", "subscription list", "subscription list clicks~7"]
    volatile = {"uid", "shard", "version", "created_ms", "updated_ms", "annotations", "state", "dead_letter"}
    found = {}
    for row in (row for line in lists for row in cluster.ask(line)):
        if not row["name"].startswith("snapshot:"):
            row |= row.pop("settings", {})
            found[row["name"]] = {key: value for key, value in row.items() if key not in volatile}
    assert len({cluster.ask("queue info", name)["shard"] for name in ["archive", "shipping"]}) == 1
    return found | {line: cluster.ask(line) for line in ["schedule list strays", "namespace list"]}


def assert_same(found, expected):
    for key in found | expected:
        assert found.get(key) == expected.get(key), f"{key}:\n{found.get(key)}\n{expected.get(key)}"


def check_group(cluster):
    def lag():
        return cluster.ask("group info analytics")["fields"]["lag"]

    assert [group["name"] for group in cluster.ask("group list --topic clicks")] == ["analytics"]
    assert "lag=4990" in cluster.run("check queues", status=None).stdout
    cluster.run("group reset analytics --to latest --dry-run")
    cluster.run("group reset analytics --to latest", status=2)
    assert lag() == 4990
    cluster.run("group reset analytics --to 1h --topic clicks --partition 7 --yes")
    wait_until("the group is an hour back", lambda: lag() == 5000)


def check_connection(cluster):
    channel = pika.BlockingConnection(pika.URLParameters(cluster.amqp_url)).channel()
    channel.basic_publish("", "shipping", "parcel")
    next(channel.consume("shipping"))
    [holder] = cluster.ask("connection list --queue shipping")
    assert holder["fields"]["held"] == 1, holder
    cluster.run("connection close --yes --reason stuck", holder["name"])
    try:
        channel.connection.sleep(TIMEOUT_S)
    except pika.exceptions.ConnectionClosedByBroker as closed:
        assert "stuck" in closed.reply_text
    else:
        raise AssertionError("it is still open")


def check_lookups(cluster):
    edges = cluster.ask("exchange route events document.new -H pages=3 -H signed=yes")["edges"]
    assert {edge["to"] for edge in edges if edge["is_taken"]} == {"documents", "printing"}, edges
    [session] = cluster.ask("session list --queue Checkout")
    assert "payment" in cluster.run("session info", session["name"]).stdout
    assert len(cluster.ask("object list subscription --topic Sales")) == 2
    assert len(cluster.ask("subscription list Sales")) == len(cluster.ask("binding list events")) == 2
    for alias in ["http://node/000000000000/refunds.fifo", "arn:aws:sqs:us-east-1:000000000000:refunds.fifo"]:
        assert "refunds.fifo" in [one["name"] for one in cluster.ask("find", alias)]
        assert cluster.ask("queue info", alias)["name"] == "refunds.fifo"
    dead = {queue["name"] for queue in cluster.ask("queue stats --only dead-letters")["queues"]}
    assert {"shipping.dead", "refunds-dead"} <= dead and "shipping" not in dead, dead


def check_snapshot(cluster):
    def problems(name):
        return cluster.run("check queues", name, status=None).stdout

    cluster.run("send readings {} --header region=north")
    wait_until("the subscription is idle", lambda: "no consumer" in problems("metering"))
    assert [row["waiting"] for row in cluster.ask("queue stats monday")["queues"]] == [1]
    assert "in_trouble=0" in problems("monday"), problems("monday")


def check_missing_references(cluster, file):
    for section in [
        "pubsub: {subscription: [{name: early, topic: lost}]}",
        "pubsub: {topic: [{name: early, schemaSettings: {schema: lost, encoding: JSON}}]}",
        "servicebus: {subscription: [{name: lost/Subscriptions/early}]}",
        "amqp: {queue: [{name: early, phalanx: {dead_letter: lost}}]}",
        "servicebus: {queue: [{name: early, phalanx: {lease: 13h}}]}",
        "sqs: {subscription: [{name: lost/unmade}]}",
    ]:
        file.write_text(f"queue: [{{name: unmade}}]\n{section}")
        assert "nothing was changed" in cluster.run("apply -f", file, status=1).stderr, section


def run(clients, directory):
    as_toml, as_json = directory / "all.toml", directory / "all.json"
    with Cluster("--region", "us-east-1") as source:
        call_all(clients, "make", source)
        for line in ADDITIONS:
            source.run(line)
        exported = source.run("export --all-namespaces")
        assert "monday" in exported.stderr and "~gateway" not in exported.stdout, exported
        as_toml.write_text(exported.stdout)
        as_json.write_text(source.run("export --all-namespaces --output json").stdout)
        for file in [as_toml, as_json]:
            assert not any(plan["steps"] for plan in source.ask("apply --prune -f", file)["namespaces"])
        check_missing_references(source, directory / "broken.yaml")
        natively, expected = stored(source), call_all(clients, "read", source)
        for check in [check_group, check_connection, check_lookups, check_snapshot]:
            check(source)
        print("ok: commands show, find, reset and close what clients made")
    with Cluster("--region", "us-east-1") as target:
        foreseen = target.run("apply --dry-run -f", as_toml).stdout
        assert target.ask("queue list") == target.ask("topic list") == []
        assert foreseen.startswith(target.run("apply -f", as_toml).stdout)
        assert not any(plan["steps"] for plan in target.ask("apply --prune -f", as_toml)["namespaces"])
        assert_same(stored(target), natively)
        assert_same(call_all(clients, "read", target), expected)
        print("ok: after apply, the clients of all protocols read the same")
    with Cluster("--region", "us-east-1", "--apply", as_json) as target:
        assert_same(call_all(clients, "read", target), expected)
        print("ok: and so they do after dev --apply")


if __name__ == "__main__":
    os.environ["PHALANX_BINARY"] = sys.argv[1]
    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")
    with ExitStack() as stack:
        spawn = multiprocessing.get_context("spawn")
        pools = {name: stack.enter_context(ProcessPoolExecutor(1, spawn)) for name in GATEWAYS}
        run(pools, Path(stack.enter_context(tempfile.TemporaryDirectory())))
