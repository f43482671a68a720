"""Reads RabbitMQ's definitions, and imports them into the target or, for the plan, into a temporary node."""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
from collections.abc import Mapping
from typing import Any

from ..arguments import select
from ..model import MigrationError, Report
from .broker import Broker
from .vhosts import VhostNames

Json = dict[str, Any]
NAME_MEMBERS = ("vhost", "component", "name", "user")
QUEUE_MEMBERS = ("vhost", "name", "type", "durable", "auto_delete", "arguments")
EXCHANGE_MEMBERS = (*QUEUE_MEMBERS, "internal")
BINDING_MEMBERS = ("vhost", "source", "destination", "destination_type", "routing_key", "arguments")


def list_queues(broker: Broker, options: argparse.Namespace) -> list[Json]:
    queues = broker.get("queues?disable_stats=true&enable_queue_totals=true")
    chosen = select(options, (queue["name"] for queue in queues))
    return [queue for queue in queues if queue["name"] in chosen and broker.vhost in ("", queue["vhost"])]


def read(broker: Broker, queues: list[Json]) -> dict[str, list[Json]]:
    """Reads the definitions, limited to these queues and their bindings."""
    document = {key: value for key, value in broker.get("definitions").items() if isinstance(value, list)}
    names = {(queue["vhost"], queue["name"]) for queue in queues}
    # Not from the export, which leaves out what is not durable.
    document["queues"] = [_pick(queue, QUEUE_MEMBERS) for queue in queues]
    exchanges = broker.get("exchanges?disable_stats=true")
    document["exchanges"] = [_pick(exchange, EXCHANGE_MEMBERS) for exchange in exchanges]
    document["bindings"] = [
        _pick(binding, BINDING_MEMBERS)
        for binding in broker.get("bindings")
        if binding["source"]
        if binding["destination_type"] != "queue" or (binding["vhost"], binding["destination"]) in names
    ]
    if vhost := broker.vhost:
        document = {
            key: [one for one in items if one.get("vhost", vhost) == vhost] for key, items in document.items()
        }
        users = {permission["user"] for permission in document.get("permissions", [])}
        document["users"] = [user for user in document.get("users", []) if user["name"] in users]
        document["vhosts"] = [host for host in document.get("vhosts", []) if host["name"] == vhost]
    return document


def restore_void_arguments(document: Json, report: Report) -> None:
    """The API lists void as the string `undefined`. Void also matches that string, so no message is lost."""
    for binding in document["bindings"]:
        for name, value in dict(binding["arguments"]).items():
            if value == "undefined":
                binding["arguments"][name] = None
                label = "binding of {destination} to {source} in {vhost}".format_map(binding)
                report.notes.append(f"{label}: header {name} is listed as 'undefined', and matches any value")


def apply(document: Json, environment: Mapping[str, str] = os.environ) -> Json:
    """Runs `phalanx import rabbitmq`, and returns its report."""
    timeout_s = os.environ.get("PHALANX_MIGRATE_TIMEOUT_S", "15")
    command = [_binary(), "import", "rabbitmq", "--output=json", f"--timeout={timeout_s}s"]
    # In its own session, so that the Ctrl-C that ends `--follow` does not reach it.
    result = subprocess.run(
        command,
        input=json.dumps(document),
        env=environment,
        capture_output=True,
        text=True,
        start_new_session=True,
    )
    if not result.stdout:
        raise MigrationError(f"cannot import the definitions: {result.stderr.strip()}")
    return dict(json.loads(result.stdout))


def validate(document: Json) -> Json:
    """Imports into a temporary node, because only the import knows which definitions it rejects."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PHALANX_")}
    # That node has no authentication, so it gets a dummy of the same length for each password hash.
    users = [
        {**user, "password_hash": re.sub("[^=]", "A", user.get("password_hash") or "")}
        for user in document.get("users", [])
    ]
    command = [_binary(), "dev", "--nodes=1", "--port=0", "--gateways=none", "--env", "--until-stdin-closes"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, text=True) as node:
        assert node.stdout, "it is a pipe"
        servers = re.search(r"PHALANX_SERVERS=(\S+)", node.stdout.read())
        if not servers:
            raise MigrationError(f"cannot start a node to check the definitions: {node.communicate()[1]}")
        outcome = apply({**document, "users": users}, {**environment, "PHALANX_SERVERS": servers[1]})
        node.communicate()
    return outcome


def describe(outcome: Json, report: Report) -> None:
    for section, count in outcome["imported"].items():
        report.add("definitions", definitions=section, count=count)
    line = "{section} ({item}): {reason}".format_map
    report.notes += map(line, outcome["warnings"])
    report.problems += map(line, outcome["failed"])


def imported(outcome: Json, queues: list[Json], names: VhostNames) -> list[Json]:
    """The queues that the import has accepted. Its report has the new names of the virtual hosts."""
    failed = {problem["item"] for problem in outcome["failed"] if problem["section"] == "queues"}
    quoted = json.JSONEncoder(ensure_ascii=False).encode
    return [
        queue
        for queue in queues
        if f"name {quoted(queue['name'])}, vhost {quoted(names.of(queue['vhost']))}" not in failed
    ]


def labels(document: Json) -> set[str]:
    """A unique label for each definition."""
    return {
        f"{section} {json.dumps(_pick(item, BINDING_MEMBERS if section == 'bindings' else NAME_MEMBERS))}"
        for section, items in document.items()
        for item in items
    }


def _pick(item: Json, members: tuple[str, ...]) -> Json:
    return {member: item[member] for member in members if member in item}


def _binary() -> str:
    return os.environ.get("PHALANX_BINARY") or "phalanx"
