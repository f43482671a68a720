"""A consumer that its client still has is present, while the cluster moves its queue or changes its leader."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pika
import proton
import pytest
from phalanx_harness import Cluster, Program, wait_until
from proton.utils import BlockingConnection

#: Messages that each publisher gets confirmed before and after each disturbance.
PROGRESS = 10
#: The pause of a publisher between two messages, and that of a consumer before it looks whether to stop, s.
PAUSE_S = 0.005
ROUNDS = 4
AMQP10 = "[gateway.amqp10]\nlisten = '{address}'"
QUEUES = {
    "ttl": {"x-message-ttl": 0},
    "evicting": {"x-max-length": 1},
    "rejecting": {"x-max-length": 1, "x-overflow": "reject-publish"},
    "single": {"x-single-active-consumer": True},
    "ranked": {},
    "amqp10": {"x-message-ttl": 0},
    "native": {"x-message-ttl": 0},
}
#: The queues that have a second consumer, which must get nothing.
WITH_SPARE = ("single", "ranked")


def connect(address):
    return pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}/%2f?heartbeat=0"))


class Traffic:
    """The clients of one queue."""

    def __init__(self, queue, cluster):
        self.queue = queue
        self.cluster = cluster
        self.address = cluster.gateway_addresses[1]
        self.confirmed = []
        self.nacked = []
        self.received = []
        self.received_by_spare = []
        self.consumer_counts = set()

    def publish(self, stop):
        with connect(self.address) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            while not stop.wait(PAUSE_S):
                body = str(len(self.confirmed) + len(self.nacked)).encode()
                try:
                    channel.basic_publish("", self.queue, body)
                    self.confirmed.append(body)
                except pika.exceptions.NackError:
                    self.nacked.append(body)

    def count_consumers(self, stop):
        with connect(self.address) as connection:
            channel = connection.channel()
            while not stop.wait(PAUSE_S):
                self.consumer_counts.add(channel.queue_declare(self.queue, passive=True).method.consumer_count)

    def consume(self, received, priority, started, stop):
        def note(channel, delivery, _, body):
            received.append((body, delivery.redelivered))
            channel.basic_ack(delivery.delivery_tag)

        with connect(self.address) as connection:
            connection.channel().basic_consume(self.queue, note, arguments={"x-priority": priority})
            started.set()
            while not stop.is_set():
                connection.process_data_events(PAUSE_S)

    def consume_by_link(self, received, _, started, stop):
        connection = BlockingConnection(f"amqp://guest:guest@{self.address}", allowed_mechs="PLAIN")
        receiver = connection.create_receiver(f"/queues/{self.queue}", credit=1000)
        # A message that arrives shows that the credit has reached the queue.
        with connect(self.address) as other:
            channel = other.channel()
            while not stop.is_set():
                if not started.is_set():
                    channel.basic_publish("", self.queue, b"probe")
                try:
                    message = receiver.receive(timeout=0.1)
                except proton.Timeout:
                    continue
                receiver.accept()
                started.set()
                if bytes(message.body) != b"probe":
                    received.append((bytes(message.body), not message.first_acquirer))
        connection.close()

    def consume_natively(self, received, _, started, stop):
        command = ["env", "PHALANX_SERVERS=" + ",".join(self.cluster.addresses), self.cluster.binary]
        with Program("consume", [*command, "consume", "--follow", self.queue], self.cluster.directory) as program:
            wait_until("it has attached", lambda: self.cluster.ask("queue", "info", self.queue)["consumers"])
            started.set()
            while not stop.wait(0.1):
                received.extend((words[-1].encode(), False) for words in program.lines()[len(received) :])


@contextmanager
def running(all_traffic):
    """Runs the clients, and yields a function that waits for all publishers to make progress."""
    stop_publishers, stop_consumers = threading.Event(), threading.Event()
    with ThreadPoolExecutor(4 * len(all_traffic)) as pool:
        consumers, publishers = [], []

        def holds(condition):
            for client in consumers + publishers:
                if client.done():
                    client.result()
            return condition()

        def start_consumer(consume, received, priority):
            started = threading.Event()
            consumers.append(pool.submit(consume, received, priority, started, stop_consumers))
            wait_until("a consumer has started", lambda: holds(started.is_set))

        def progress():
            goals = [(one.confirmed, len(one.confirmed) + PROGRESS) for one in all_traffic]
            wait_until("all publishers go on", lambda: holds(lambda: all(len(done) >= goal for done, goal in goals)))

        try:
            for one in all_traffic:
                consume = {"amqp10": one.consume_by_link, "native": one.consume_natively}.get(one.queue, one.consume)
                start_consumer(consume, one.received, 5 if one.queue == "ranked" else 0)
                if one.queue in WITH_SPARE:
                    start_consumer(one.consume, one.received_by_spare, 0)
                    publishers.append(pool.submit(one.count_consumers, stop_publishers))
                publishers.append(pool.submit(one.publish, stop_publishers))
            yield progress
            stop_publishers.set()
            for publisher in publishers:
                publisher.result()
            for one in all_traffic:
                last = one.confirmed[-1]
                wait_until(
                    f"the last message of {one.queue} has arrived",
                    lambda one=one, last=last: last in dict(one.received + one.received_by_spare),
                )
        finally:
            stop_publishers.set()
            stop_consumers.set()


def move(cluster, queue, shard):
    if cluster.ask("queue", "info", queue)["shard"] != shard:
        cluster.ask("cluster", "move-queue", queue, str(shard))


def moves(cluster, progress):
    for number in range(ROUNDS):
        for queue in QUEUES:
            move(cluster, queue, 2 - number % 2)
        progress()


def transfers(cluster, progress):
    for number in range(2 * ROUNDS):
        cluster.make_leader("ttl", 1 + number % 3)
        progress()


def leader_ends(end):
    def disturb(cluster, progress):
        for _ in range(ROUNDS):
            cluster.make_leader("ttl", 3)
            progress()
            end(cluster, 3)
            progress()
            cluster.restart(3)

    return disturb


@pytest.mark.parametrize(
    "disturb",
    [moves, transfers, leader_ends(Cluster.kill), leader_ends(Cluster.stop)],
    ids=["moves", "transfers", "killed-leader", "stopped-leader"],
)
def test_a_consumer_with_room_gets_every_message_once(phalanx, disturb):
    with Cluster(phalanx, shards=2, gateway="amqp", gateway_config=AMQP10) as cluster:
        with connect(cluster.gateway_addresses[1]) as connection:
            for queue, arguments in QUEUES.items():
                connection.channel().queue_declare(queue, durable=True, arguments=arguments)
                move(cluster, queue, 1)
        all_traffic = [Traffic(queue, cluster) for queue in QUEUES]
        with running(all_traffic) as progress:
            progress()
            disturb(cluster, progress)
    faults = {}
    for one in all_traffic:
        bodies = [body for body, _ in one.received]
        found = {
            "missing": len(set(one.confirmed) - set(bodies)),
            "out of order or repeated": bodies != sorted(set(bodies), key=int),
            "redelivered": sum(is_redelivered for _, is_redelivered in one.received),
            "nacked": len(one.nacked),
            "at the spare consumer": len(one.received_by_spare),
            "wrong consumer counts": one.consumer_counts - {2},
        }
        faults.update({f"{one.queue}: {kind}": value for kind, value in found.items() if value})
    assert not faults, str(faults)


def test_a_consumer_that_died_with_the_leader_gives_way(phalanx):
    with Cluster(phalanx, shards=1, gateway="amqp") as cluster, connect(cluster.gateway_addresses[1]) as connection:
        channel = connection.channel()
        channel.queue_declare("last", durable=True, arguments={"x-max-length": 1})
        channel.confirm_delivery()
        cluster.make_leader("last", 3)
        dead = connect(cluster.gateway_addresses[3]).channel()
        dead.basic_consume("last", print)
        cluster.kill(3)
        for body in (b"0", b"1", b"2"):
            channel.basic_publish("", "last", body)

        def counts():
            declared = channel.queue_declare("last", passive=True).method
            return declared.message_count, declared.consumer_count

        wait_until("the limit holds again", lambda: counts() == (1, 0))
        delivery, _, body = channel.basic_get("last")
        assert (body, delivery.redelivered) == (b"2", False)
