"""The program of the clients' pods: client HOST EVENTS_FILE TASK...

Each protocol has several lanes: queues or partitions. A message's body is a number that no other message of
its lane has. The program never sends a message again, so each copy is the work of a library or the server.
With the variables CA_FILE, USER_NAME and PASSWORD it uses TLS and logs in.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
import os
import ssl
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import grpc
import phalanx
import pika

from .ledger import BACKLOG_COUNT, LANES, Event

RECONNECT_PAUSE_S = 0.1
HOST, EVENTS_FILE, *TASKS = sys.argv[1:]
CA_FILE = os.environ.get("CA_FILE")
LOGIN = (os.environ.get("USER_NAME", ""), os.environ.get("PASSWORD", ""))
#: A sender rests so long after each message, so no pause is shorter.
SEND_INTERVAL_S = 1 / int(os.environ["RATE"])
TOPIC = "kafka"


def record(kind: str, lane: str, number: int, position: int | None = None, is_flagged: bool = False) -> None:
    with open(EVENTS_FILE, "a") as file:
        file.write(json.dumps(Event(time.monotonic(), kind, lane, number, position, is_flagged)) + "\n")


def numbers(lane: str) -> Iterator[int]:
    while True:
        time.sleep(SEND_INTERVAL_S)
        number = time.monotonic_ns()
        record("sent", lane, number)
        yield number


@functools.cache
def native() -> phalanx.Client:
    if not CA_FILE:
        return phalanx.Client([f"{HOST}:7420"])
    credentials = grpc.ssl_channel_credentials(Path(CA_FILE).read_bytes())
    return phalanx.Client([f"{HOST}:7420"], credentials=credentials, user=LOGIN)


def send_grpc(lane: str) -> None:
    for number in numbers(lane):
        native().send(lane, str(number))
        record("confirmed", lane, number)


def receive_grpc(lane: str) -> None:
    with native().consumer(lane) as consumer:
        for delivery in consumer:
            is_flagged = delivery.attempt > 1 or delivery.redelivery is not None
            record("received", lane, int(delivery.body), delivery.sequence, is_flagged)
            delivery.ack()


def amqp() -> Any:
    parameters = pika.ConnectionParameters(HOST, int(os.environ["AMQP_PORT"]))
    if CA_FILE:
        parameters.ssl_options = pika.SSLOptions(ssl.create_default_context(cafile=CA_FILE), HOST)
        parameters.credentials = pika.PlainCredentials(*LOGIN)
    return pika.BlockingConnection(parameters)


def send_amqp(lane: str) -> None:
    with amqp() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for number in numbers(lane):
            channel.basic_publish("", lane, str(number), mandatory=True)
            record("confirmed", lane, number)


def receive_amqp(lane: str) -> None:
    with amqp() as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=32)
        for method, _, body in channel.consume(lane):
            record("received", lane, int(body), None, method.redelivered)
            channel.basic_ack(method.delivery_tag)


def kafka() -> dict[str, object]:
    settings: dict[str, object] = {"bootstrap.servers": HOST}
    if CA_FILE:
        settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": CA_FILE, "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": LOGIN[0], "sasl.password": LOGIN[1]}
    return settings


def send_kafka(lane: str) -> None:
    def report(error: object, message: Any) -> None:
        if error is None:
            record("confirmed", lane, int(message.value()))

    producer = confluent_kafka.Producer(kafka() | {"enable.idempotence": True})
    for number in numbers(lane):
        producer.produce(TOPIC, str(number), partition=LANES["kafka"].index(lane), on_delivery=report)
        producer.flush()


def receive_kafka() -> None:
    # A static member, so that the group does not wait for the pod that this one replaces.
    group = {"group.id": "readers", "group.instance.id": "reader", "auto.offset.reset": "earliest"}
    with contextlib.closing(confluent_kafka.Consumer(kafka() | group)) as consumer:
        consumer.subscribe([TOPIC])
        while True:
            message = consumer.poll()
            if not (error := message.error()):
                lane = LANES["kafka"][message.partition()]
                # Kafka has no flag. A consumer knows a record that it reads again by its offset.
                record("received", lane, int(message.value()), message.offset(), True)
            elif error.fatal() or error.code() == confluent_kafka.KafkaError._FATAL:
                raise confluent_kafka.KafkaException(error)
            else:
                print(error)


def prepare() -> None:
    """Creates the lanes, and a backlog that nobody consumes. Queues made in a row get different shards."""
    for lane in LANES["grpc"]:
        native().admin.create_queue(lane)
    for lane in LANES["grpc"]:
        native().admin.create_queue(f"{lane}-backlog", colocate_with=lane)
        native().send_batch(f"{lane}-backlog", map(str, range(BACKLOG_COUNT)))
    with amqp() as connection:
        for lane in LANES["amqp"]:
            connection.channel().queue_declare(lane, durable=True)
    admin = confluent_kafka.admin.AdminClient(kafka())
    admin.create_topics([confluent_kafka.admin.NewTopic(TOPIC, len(LANES["kafka"]))])[TOPIC].result()


def read_backlog(lane: str) -> list[int]:
    found: list[int] = []
    sequence: int | None = 0
    while sequence is not None:
        page = native().admin.peek(f"{lane}-backlog", from_sequence=sequence, max_messages=100)
        found += [int(peeked.message.body) for peeked in page.messages]
        sequence = page.next_sequence
    return found


def kafka_round_trip() -> None:
    """Sends through each partition of a new topic, reads it in a group, and prints the brokers."""
    admin = confluent_kafka.admin.AdminClient(kafka())
    admin.create_topics([confluent_kafka.admin.NewTopic("outside", 8)])["outside"].result()
    producer = confluent_kafka.Producer(kafka())
    for partition in range(8):
        producer.produce("outside", str(partition), partition=partition)
    assert producer.flush(60) == 0
    consumer = confluent_kafka.Consumer(kafka() | {"group.id": "outside", "auto.offset.reset": "earliest"})
    consumer.subscribe(["outside"])
    found = sorted(message.value().decode() for _ in range(8) if (message := consumer.poll(30)))
    assert found == list(map(str, range(8))), f"received {found}"
    consumer.close()
    print(*(f"{broker.host}:{broker.port}" for broker in admin.list_topics().brokers.values()))


def sqs_round_trip() -> None:
    """Takes the id and the secret of an access key from stdin."""
    # Only here, because it takes a second.
    import boto3

    key, secret = input().split()
    session = boto3.Session(key, secret, region_name="us-east-1")
    sqs = session.client("sqs", endpoint_url=f"https://{HOST}:9324", verify=CA_FILE)
    url = sqs.create_queue(QueueName="sqs")["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody="hello")
    (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    assert message["Body"] == "hello"
    sqs.delete_queue(QueueUrl=url)


def persist(work: Callable[..., None], *lane: str) -> None:
    """Begins again after any error, as an application does."""
    for attempt in itertools.count(1):
        try:
            work(*lane)
        except Exception as error:
            print(work.__name__, *lane, f"attempt {attempt}: {error!r}")
        time.sleep(RECONNECT_PAUSE_S)


def main() -> None:
    by_lane = {work.__name__: work for work in (send_grpc, receive_grpc, send_amqp, receive_amqp, send_kafka)}
    once = {work.__name__: work for work in (prepare, kafka_round_trip, sqs_round_trip)}
    for task in TASKS:
        if task in once:
            once[task]()
        elif task == "read_backlog":
            print(json.dumps([read_backlog(lane) for lane in LANES["grpc"]]))
        elif task == "receive_kafka":
            threading.Thread(target=persist, args=[receive_kafka]).start()
        else:
            for lane in LANES[task.partition("_")[2]]:
                threading.Thread(target=persist, args=[by_lane[task], lane]).start()
    for thread in threading.enumerate():
        if not thread.daemon and thread is not threading.current_thread():
            thread.join()


if __name__ == "__main__":
    main()
