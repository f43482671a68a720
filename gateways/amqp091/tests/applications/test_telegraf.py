"""Telegraf records what it records on RabbitMQ, and passes metrics on while each node is killed."""

import itertools
import json
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from phalanx_harness import NODES, TIMEOUT_S, Program, install, wait_until

pytestmark = pytest.mark.slow

MODULE = Path(__file__).resolve().with_name("telegraf")
AGENT = "[agent]\nomit_hostname = true\nflush_interval = '100ms'\nskip_processors_after_aggregators = true\n"
QUEUES = {"classic": {}, "quorum": {"x-queue-type": "quorum"}}
#: By measurement, the tag that tells its records apart and the fields that must be equal on both brokers.
COMPARED = {
    "rabbitmq_overview": (
        None,
        """messages messages_ready messages_unacked channels connections consumers queues messages_acked
        messages_delivered messages_delivered_get messages_published return_unroutable""",
    ),
    "rabbitmq_queue": (
        "queue",
        """consumers messages messages_ready messages_unack messages_ack messages_deliver messages_deliver_get
        messages_publish messages_redeliver""",
    ),
    "rabbitmq_exchange": ("exchange", "messages_publish_in messages_publish_out"),
}
#: The lines that the sender gets before each kill.
BURST = 500


@pytest.fixture(scope="session")
def telegraf():
    def fill(installation):
        # Without optimisation it compiles sooner. A developer's go.work would override the pinned versions.
        build = ["build", "-mod=readonly", "-gcflags=all=-N -l", "-o", installation.folder / "telegraf"]
        installation.run("env", "GOWORK=off", "go", "-C", MODULE, *build)

    sources = [(MODULE / name).read_text() for name in ("go.mod", "main.go")]
    return install.kept("telegraf", sources, fill) / "telegraf"


def login_of(broker):
    return "username = '{}'\npassword = '{}'\n".format(*broker.login)


def gather(telegraf, broker, folder, expected_error=None):
    """The records of the input `rabbitmq`, which must report no other error."""
    config = folder / "gather.conf"
    config.write_text(f"""{AGENT}
        [[inputs.rabbitmq]]
        url = 'http://127.0.0.1:{broker.api_port}'
        {login_of(broker)}
        header_timeout = '{TIMEOUT_S}s'
        client_timeout = '{TIMEOUT_S}s'
        [[outputs.file]]
        data_format = 'json'
        """)
    ran = subprocess.run([telegraf, "--once", config], capture_output=True, text=True, timeout=TIMEOUT_S)
    errors = [line for line in ran.stderr.splitlines() if " E! " in line]
    assert ran.returncode == 0, ran.stderr
    assert [line for line in errors if not (expected_error and expected_error in line)] == []
    return [json.loads(line) for line in ran.stdout.splitlines()]


def counts(records):
    """The compared fields, under names such as `rabbitmq_queue.classic.messages`."""
    return {
        ".".join([record["name"], record["tags"].get(tag, "all"), field]): record["fields"][field]
        for record in records
        if record["name"] in COMPARED and not record["tags"].get("exchange", "").startswith("amq.rabbitmq.")
        for tag, fields in [COMPARED[record["name"]]]
        for field in fields.split()
    }


def run_program(stack, nodes):
    """Leaves five clients connected, to each of the nodes in turn."""
    connections = [stack.enter_context(nodes[client % len(nodes)].connect()) for client in range(5)]
    publisher, getter, *consumers, _idle = [connection.channel() for connection in connections]
    publisher.confirm_delivery()
    for queue, arguments in QUEUES.items():
        publisher.queue_declare(queue, durable=True, arguments=arguments)
        publisher.queue_bind(queue, "amq.fanout")
    for _ in range(120):
        publisher.basic_publish("amq.fanout", "", b"m")
    for _ in range(4):
        getter.basic_publish("amq.direct", "nowhere", b"m", mandatory=True)
    for queue, consumer in zip(QUEUES, consumers):
        for _ in range(3):
            getter.basic_get(queue, auto_ack=True)
        consumer.basic_qos(prefetch_count=5)
        for method, _, _ in itertools.islice(consumer.consume(queue), 100):
            consumer.basic_ack(method.delivery_tag)


def test_the_input_records_the_counts_of_rabbitmq(telegraf, original, ours, tmp_path):
    with ExitStack() as stack:
        run_program(stack, [original])
        run_program(stack, ours)
        for node in ours:
            last = {}

            def is_same(node=node, last=last):
                last["theirs"] = counts(gather(telegraf, original, tmp_path))
                last["ours"] = counts(gather(telegraf, node, tmp_path))
                return last["ours"] == last["theirs"]

            try:
                # RabbitMQ's statistics are some seconds old.
                wait_until("Telegraf records the same", is_same)
            finally:
                assert last["ours"] == last["theirs"]
            assert last["ours"]["rabbitmq_overview.all.connections"] == 5
            assert {last["ours"][f"rabbitmq_queue.{queue}.messages_deliver"] for queue in QUEUES} == {105}


def test_the_input_records_healthy_nodes_as_on_rabbitmq(telegraf, original, cluster, ours, tmp_path):
    def nodes(broker):
        records = gather(telegraf, broker, tmp_path)
        return [record["fields"] for record in records if record["name"] == "rabbitmq_node"]

    wait_until("RabbitMQ has measured its node", lambda: "mem_used" in original.api("GET", "nodes")[1][0])
    (theirs,) = nodes(original)
    before = nodes(ours[0])
    assert len(before) == len(NODES)
    for fields in [theirs, *before]:
        assert fields.keys() == theirs.keys()
        assert (fields["running"], fields["mem_alarm"], fields["disk_free_alarm"]) == (1, 0, 0)
        assert 0 < fields["mem_used"] < fields["mem_limit"] and fields["mem_total"] > 0
        assert 0 < fields["fd_used"] < fields["fd_total"]
        assert 0 < fields["disk_free_limit"] < fields["disk_free"]
        # All use one disk, to which other programs write meanwhile.
        assert fields["disk_free"] == pytest.approx(shutil.disk_usage(cluster.directory).free, rel=0.25)
    oldest = max(fields["uptime"] for fields in before)
    wait_until("each uptime grows", lambda: min(fields["uptime"] for fields in nodes(ours[1])) > oldest)


def test_the_input_goes_on_recording_without_a_killed_node(telegraf, cluster, ours, tmp_path):
    cluster.kill(3)
    wait_until("the node is missed", lambda: not ours[0].api("GET", "nodes")[1][2]["running"])
    # As in RabbitMQ, a stopped node's memory is the string "not_available", which Telegraf cannot parse.
    records = gather(telegraf, ours[0], tmp_path, expected_error="/api/nodes/phalanx@node-3/memory")
    nodes = {record["tags"]["node"] for record in records if record["name"] == "rabbitmq_node"}
    assert nodes == {"phalanx@node-1", "phalanx@node-2"}
    assert counts(records)["rabbitmq_overview.all.connections"] == 0


def test_each_queued_metric_arrives_while_each_node_is_killed(telegraf, cluster, ours, tmp_path):
    """The output asks for no confirms. So on any broker, what it sends to a node that dies may be lost."""
    brokers = f"brokers = {[f'amqp://127.0.0.1:{node.port}/' for node in ours]}\n{login_of(ours[0])}"
    source = tmp_path / "lines"
    source.touch()
    configs = {
        # It takes only a few messages for each flush, so that each kill finds some in flight.
        "receiver": f"""
            [[inputs.amqp_consumer]]
            {brokers}
            exchange = 'telegraf'
            queue = 'metrics'
            binding_key = '#'
            prefetch_count = 10
            [[outputs.file]]
            """,
        # Each value of the routing tag gets a message of its own.
        "sender": f"""
            [[inputs.tail]]
            files = ['{source}']
            initial_read_offset = 'beginning'
            [[outputs.amqp]]
            {brokers}
            exchange = 'telegraf'
            routing_tag = 'number'
            delivery_mode = 'persistent'
            """,
    }
    numbers = itertools.count()
    sent = set()

    def start(name):
        (tmp_path / name).write_text(AGENT + configs[name])
        return Program(name, [telegraf, tmp_path / name], tmp_path)

    def write(series):
        with source.open("a") as file:
            file.writelines(f"{one} value=1\n" for one in series)

    def arrived():
        return {words[0].partition(",path=")[0] for words in receiver.lines()}

    def published():
        return ours[0].api("GET", "queues/%2F/metrics")[1].get("message_stats", {}).get("publish", 0)

    with start("receiver") as receiver:
        wait_until("the receiver listens", lambda: cluster.metric_sum("phalanx_amqp_consumers") == 1)
        with start("sender"):
            for node in NODES:
                expected = published() + BURST
                burst = {f"load,number={next(numbers)}" for _ in range(BURST)}
                write(burst)
                sent |= burst
                wait_until("the queue has the burst", lambda expected=expected: published() >= expected)
                with cluster.killed(node):
                    wait_until("the burst has arrived", lambda: sent <= arrived())
                    later = {f"load,number={next(numbers)}" for _ in range(BURST // 5)}
                    write(later)
                    sent |= later
                    wait_until("what was sent without the node has arrived", lambda: sent <= arrived())
        assert arrived() == sent
