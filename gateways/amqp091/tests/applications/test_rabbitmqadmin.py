"""The commands of `rabbitmqadmin` 2 end as they do on RabbitMQ. It rejects a response that lacks a field."""

import os
import shlex
import subprocess
from dataclasses import replace

import pytest
from phalanx_harness import TIMEOUT_S, install, wait_until

pytestmark = pytest.mark.slow

#: They run in this order, in the virtual host `shop`. `{node}` and `{port}` are those of the broker.
SET_UP = """
    vhosts declare --name shop --description Shop --default-queue-type classic
    users declare --name clerk --password long-enough --tags monitoring,management
    permissions declare --user clerk --configure .* --write .* --read .*
    queues declare --name classic --type classic --durable true
    queues declare --name quorum --type quorum --durable true --arguments '{{"x-delivery-limit": 5}}'
    streams declare --name log --expiration 1D
    exchanges declare --name events --type topic --durable true
    bindings declare --source events --destination-type queue --destination quorum --routing-key order.*
    exchanges bind --source amq.topic --destination-type exchange --destination events --routing-key #
    policies declare --name short --pattern ^classic$ --apply-to queues --definition '{{"max-length": 9}}'
    policies patch --name short --definition '{{"message-ttl": 3600000}}'
    operator_policies declare --name cap --pattern ^q --apply-to queues --definition '{{"max-length": 99}}'
    global_parameters set --name region --value '{{"name": "north"}}'
    vhost_limits declare --name max-queues --value 100
    user_limits declare --username clerk --name max-connections --value 100
    declare queue --name older --type classic
    declare exchange --name older --type fanout
    publish message --exchange events --routing-key order.new --payload anvil
    publish message --routing-key classic --payload hammer
    get messages --queue quorum --ack-mode ack_requeue_true
"""
#: They run while a client consumes, and print the same on both brokers.
LISTS = """
    vhost_limits list
    user_limits list
    exchanges list
    bindings list
    policies list
    policies list_in
    policies list_conflicting
    policies list_matching_object --name classic --type queues
    operator_policies list
    operator_policies list_in
    deprecated_features list_used
    shovels list_all
    federation list_all_upstreams
    federation list_all_links
    definitions export_from_vhost --file shop.json
    health_check local_alarms
    health_check cluster_wide_alarms
    health_check node_is_quorum_critical
    health_check port_listener --port {port}
    health_check protocol_listener --protocol amqp
"""
#: These print a broker's own names, ports or measurements. test_management.py compares their fields.
REPORTS = """
    show overview
    show churn
    show memory_breakdown_in_bytes --node {node}
    show memory_breakdown_in_percent --node {node}
    nodes list
    vhosts list
    users list
    users connections --username clerk
    permissions list
    connections list
    connections list_of_user --username clerk
    channels list
    list consumers
    queues list
    queues show --name classic
    queues show --name quorum
    streams show --name log
    global_parameters list
    parameters list_all
    feature_flags list
    plugins list_all
    plugins list_on_node --node {node}
    definitions export --stdout
    definitions export --stdout --transformations exclude_users,drop_empty_policies
    definitions export_from_vhost --stdout
"""
#: The manual says that Phalanx refuses this,
REFUSED = """
    auth_attempts stats --node {node}
"""
#: and that this list is empty.
EMPTY = """
    deprecated_features list
"""
TEAR_DOWN = """
    connections close_of_user --username clerk
    definitions import_into_vhost --file shop.json
    feature_flags enable --name quorum_queue
    feature_flags enable_all
    rebalance queues
    vhost_limits delete --name max-queues
    user_limits delete --username clerk --name max-connections
    queues purge --name classic
    bindings delete --source events --destination-type queue --destination quorum --routing-key order.*
    exchanges unbind --source amq.topic --destination-type exchange --destination events --routing-key #
    policies delete --name short
    operator_policies delete --name cap
    global_parameters clear --name region
    queues delete --name quorum
    queues delete --name quorum --idempotently
    streams delete --name log
    exchanges delete --name events
    permissions delete --user clerk
    users delete --name clerk
    vhosts enable_deletion_protection --name shop
    vhosts disable_deletion_protection --name shop
    vhosts delete --name shop
"""


@pytest.fixture(scope="session")
def rabbitmqadmin():
    return install.cargo("rabbitmqadmin@2.35.0") / "bin/rabbitmqadmin"


def lines(text):
    return [line.strip() for line in text.strip().splitlines()]


def run_all(rabbitmqadmin, broker, folder):
    """How each command has ended."""
    folder.mkdir()
    node = broker.api("GET", "overview")[1]["node"]
    options = ["--host", "127.0.0.1", "--port", str(broker.api_port), "--vhost", "shop", "--non-interactive"]
    options += ["--username", broker.login[0], "--password", broker.login[1]]
    # A developer's own configuration could name another broker.
    variables = {"PATH": os.environ["PATH"], "HOME": str(folder)}
    results = {}

    def run(commands):
        for line in lines(commands):
            command = [rabbitmqadmin, *options, *shlex.split(line.format(node=node, port=broker.port))]
            how = {"capture_output": True, "text": True, "timeout": TIMEOUT_S}
            results[line] = subprocess.run(command, cwd=folder, env=variables, **how)

    def is_listed():
        lists = [broker.api("GET", path)[1] for path in ("connections", "channels", "consumers", "queues")]
        return all(lists) and all("messages" in queue for queue in lists[-1])

    run(SET_UP)
    with replace(broker, login=("clerk", "long-enough"), vhost="shop").connect() as connection:
        connection.channel().basic_consume("classic", lambda *_: None)
        # RabbitMQ's lists are some seconds old, and an empty list would be parsed whatever its fields are.
        wait_until("the client is listed", is_listed)
        for commands in [LISTS, REPORTS, REFUSED, EMPTY]:
            run(commands)
    run(TEAR_DOWN)
    return results


def test_each_command_ends_as_on_rabbitmq(rabbitmqadmin, original, ours, tmp_path):
    expected = run_all(rabbitmqadmin, original, tmp_path / "original")
    actual = run_all(rabbitmqadmin, ours[0], tmp_path / "ours")
    assert {line: ran.stderr for line, ran in expected.items() if ran.returncode} == {}

    def rows(ran):
        # The width of a column follows its longest value, and the order of rows is not defined.
        return sorted(row.split() for row in lines(ran.stdout))

    for line in [*lines(SET_UP), *lines(LISTS), *lines(TEAR_DOWN)]:
        assert rows(actual[line]) == rows(expected[line]), line
    assert [line for line in lines(REPORTS) if not rows(actual[line])] == []
    assert [line for line in lines(EMPTY) if rows(actual[line])] == []
    failed = {line: ran.stderr for line, ran in actual.items() if ran.returncode}
    assert {line: error for line, error in failed.items() if line not in lines(REFUSED)} == {}
    assert list(failed) == lines(REFUSED)
