"""Dead letters keep their order while the cluster moves their target or their carrier, and so do transactions."""

from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from phalanx_harness import TIMEOUT_S, Cluster

#: Each changes the way of the dead letters, between direct and through an outbox.
MOVE_COUNT = 8
#: Few moves fall between the lookup of a commit and its entry.
TRANSACTION_ROUNDS = 5
#: Large messages stay in the outbox for longer.
BODY_BYTES = 8_000


@pytest.fixture(scope="module")
def cluster(phalanx):
    with Cluster(phalanx, shards=2, gateway="amqp") as cluster:
        yield cluster


def move_back_and_forth(cluster, queue):
    for _ in range(MOVE_COUNT):
        shard = cluster.ask("queue", "info", queue)["shard"]
        cluster.ask("cluster", "move-queue", queue, str(3 - shard))


@pytest.mark.parametrize("moved", ["target", "transit"])
def test_dead_letters_keep_their_order_while_a_queue_moves(cluster, moved):
    work, wait = f"work-{moved}", f"wait-{moved}"
    url = f"amqp://guest:guest@{cluster.gateway_addresses[1]}/%2f?heartbeat=0"
    with pika.BlockingConnection(pika.URLParameters(url)) as connection, ThreadPoolExecutor(1) as thread:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(work, durable=True)
        delay = {"x-message-ttl": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": work}
        channel.queue_declare(wait, durable=True, arguments=delay)
        transit = cluster.ask("queue", "info", wait)["settings"]["dead_letter"]
        moves = thread.submit(move_back_and_forth, cluster, work if moved == "target" else transit)
        count = 0
        while not moves.done():
            channel.basic_publish("", wait, str(count).ljust(BODY_BYTES))
            count += 1
        moves.result()
        letters = channel.consume(work, auto_ack=True, inactivity_timeout=TIMEOUT_S)
        assert [int(next(letters)[2]) for _ in range(count)] == list(range(count))


def test_a_transaction_acknowledges_in_two_queues_while_one_of_them_moves(cluster):
    queues = ["tx-staying", "tx-moving"]
    url = f"amqp://guest:guest@{cluster.gateway_addresses[1]}/%2f?heartbeat=0"
    with pika.BlockingConnection(pika.URLParameters(url)) as connection, ThreadPoolExecutor(1) as thread:
        channel = connection.channel()
        channel.tx_select()
        for queue in queues:
            channel.queue_declare(queue, durable=True)
            channel.basic_publish("", queue, "0")
        channel.tx_commit()
        moves = thread.submit(lambda: [move_back_and_forth(cluster, queues[1]) for _ in range(TRANSACTION_ROUNDS)])
        count = 0
        while not moves.done():
            for queue in queues:
                method, _, body = channel.basic_get(queue)
                assert int(body) == count
                channel.basic_ack(method.delivery_tag)
                channel.basic_publish("", queue, str(count + 1))
            channel.tx_commit()
            count += 1
        moves.result()
