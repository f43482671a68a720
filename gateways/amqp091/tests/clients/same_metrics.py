"""After the same traffic, the nodes of Phalanx together have the `rabbitmq_*` values of RabbitMQ."""

from collections import Counter
from contextlib import suppress

from phalanx_harness import wait_until
from pika.exceptions import UnroutableError

#: Their values depend on the machine, on the number of nodes, on how a message is stored, or on the buckets.
NOT_COMPARED = ("_bytes", "_bytes_total", "_seconds", "_info", "_opened_total", "_closed_total", "_fds", "_bucket")


def make_traffic(connection):
    channel = connection.channel()
    for queue in ["counted", "polled"]:
        channel.queue_declare(queue, durable=True)
    channel.basic_get("polled")
    channel.confirm_delivery()
    for queue in ["counted"] * 5 + ["polled"] * 3:
        channel.basic_publish("", queue, "m")
    for is_mandatory in [False, False, True]:
        with suppress(UnroutableError):
            channel.basic_publish("amq.direct", "nowhere", "m", mandatory=is_mandatory)
    channel.basic_get("polled", auto_ack=True)
    channel.basic_nack(channel.basic_get("polled")[0].delivery_tag)
    channel.basic_ack(channel.basic_get("polled")[0].delivery_tag)
    channel.basic_qos(prefetch_count=2)
    channel.basic_consume("counted", lambda *_: None)
    return channel


def scrape(nodes, path):
    """The sums by name. The series of a queue keep their labels."""
    sums = Counter()
    for node in nodes:
        status, page = node.request(node.metrics_port, "GET", path)
        for line in page.splitlines() if status == 200 else []:
            if line.startswith("rabbitmq_"):
                series, value = line.rsplit(" ", 1)
                sums[series if 'queue="' in series else series.partition("{")[0]] += float(value)
    return sums


def compare_page(original, ours, path, expected):
    differing = {}

    def is_same():
        theirs, found = scrape([original], path), scrape(ours, path)
        differing.clear()
        for series in {expected, *found}:
            is_compared = not series.partition("{")[0].endswith(NOT_COMPARED)
            if series not in theirs or (is_compared and theirs[series] != found.get(series)):
                differing[series] = theirs.get(series), found.get(series)
        return not differing

    try:
        wait_until(f"{path} has the same values", is_same)
    except AssertionError as error:
        raise AssertionError(f"RabbitMQ's and ours: {differing}") from error


def compare_metrics(original, ours):
    with original.connect() as first, ours[0].connect() as second:
        channels = [make_traffic(first), make_traffic(second)]
        ready = 'queue_messages_ready{vhost="/",queue="counted"}'
        compare_page(original, ours, "/metrics", "rabbitmq_global_messages_received_total")
        compare_page(original, ours, "/metrics/per-object", f"rabbitmq_{ready}")
        compare_page(original, ours, "/metrics/detailed?family=queue_coarse_metrics", f"rabbitmq_detailed_{ready}")
        # Only now: RabbitMQ may go on counting a queue that is deleted right after its use.
        for channel in channels:
            channel.queue_delete("polled")
            channel.queue_delete("counted")
