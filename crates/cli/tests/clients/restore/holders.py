"""Programs that keep running through a disaster, and hold what the lost history has given them.

`before()` runs before the copy is taken, and `in_lost_history()` after it.
"""

import select
import subprocess
import time
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime, timedelta

import confluent_kafka
import phalanx
import pika.exceptions
import protocols
from azure.servicebus import ServiceBusMessage
from azure.servicebus.management import ServiceBusAdministrationClient
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from phalanx_harness import TIMEOUT_S
from proton import Message, SSLDomain
from proton.reactor import Container
from proton.utils import BlockingConnection

#: Longer than a test, so that only going back ends a lease, seconds.
LEASE_S = 300


def collect(receive, is_done):
    """Calls `receive` until `is_done` accepts all that it has returned."""
    received, deadline = [], time.monotonic() + TIMEOUT_S
    while not is_done(received):
        assert time.monotonic() < deadline, f"only these have come: {received}"
        received += receive()
    return received


def receive_body(client, body):
    """Receives until this message comes, and returns its receipt."""
    return dict(collect(client.receive, lambda received: body in dict(received)))[body]


def numbered(prefix, count):
    return [f"{prefix} {number}" for number in range(count)]


class Native(protocols.PasswordClient):
    """The Python client. `native-late` is created in the lost history."""

    name = "native"
    patterns = ("*",)

    def connect(self):
        self.client = self.enter_context(self.nodes.native_client())
        self.consumer, self.producer, self.request = (phalanx.random_id() for _ in range(3))

    def take(self, queue):
        (received,) = self.client.receive_as(queue, self.consumer, wait=protocols.POLL_S * 20, lease=LEASE_S)
        return received

    def before(self):
        for queue in ["native", "native-numbered", "native-requests", "native-stream"]:
            self.client.admin.create_queue(queue)
        self.nodes.ask("topic", "create", "native-log", "--retain", "1h")
        self.client.send("native-log", "kept")
        self.client.send_numbered("native-numbered", ["kept"], producer_id=self.producer, number=1)
        self.client.records.put("native", "key", "kept")
        self.stream = self.enter_context(self.client.consumer("native-stream"))

    def in_lost_history(self):
        self.client.admin.create_queue("native-late")
        self.deliveries = {}
        for queue in ["native", "native-late"]:
            self.client.send(queue, "lost")
            self.deliveries[queue] = self.take(queue)
        self.client.send_numbered("native-numbered", ["lost"], producer_id=self.producer, number=2)
        self.client.send("native-requests", "lost", request_id=self.request)
        self.version = self.client.records.put("native", "key", "lost")
        self.log_sequence = self.client.send_batch("native-log", numbered("lost", 3))[-1].sequence
        self.log_offset = self.client.log("native-log").bounds().end_offset
        self.client.send("native-stream", "lost")
        self.streamed = self.stream.next(TIMEOUT_S)


class RustConsumer(protocols.PasswordClient):
    """`phalanx consume`, which uses the Rust client."""

    name = "rust"

    def connect(self):
        self.nodes.ask("queue", "create", self.name)
        command = [self.nodes.binary, "consume", self.name, "--follow", "--exec", "cat; echo"]
        environment = self.nodes.environment()
        self.process = self.enter_context(subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, bufsize=0))
        self.callback(self.process.kill)

    def receive(self):
        assert self.process.poll() is None, "the consumer has ended"
        is_ready = select.select([self.process.stdout], [], [], protocols.POLL_S)[0]
        return [(self.process.stdout.readline().decode().strip(), None)] if is_ready else []

    def pass_message(self, body):
        self.nodes.ask("send", self.name, body)
        receive_body(self, body)

    def before(self):
        self.pass_message("kept")

    def in_lost_history(self):
        self.pass_message("lost")


class Kafka(protocols.Kafka):
    patterns = ("~kafka.*",)

    def connect(self):
        self.settings = protocols.kafka_settings(self.nodes, self.credentials)
        self.settings |= {"reconnect.backoff.max.ms": 500, "log_level": 0}
        self.admin = AdminClient(self.settings)

    def create_topic(self, name):
        self.admin.create_topics([NewTopic(name, 1)])[name].result(TIMEOUT_S)

    def write(self, topic, values, partition=0, producer=None):
        """Returns the error of each record. Without `producer`, it uses a new one."""
        errors = []
        producer = producer or confluent_kafka.Producer(self.settings)
        for value in values:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT_S) == 0
        return errors

    def open_consumer(self, group, **settings):
        # With `latest`, an offset that is out of range would skip records, and not hide behind a reset.
        settings = self.settings | {"group.id": group, "auto.offset.reset": "latest"} | settings
        return self.enter_context(closing(confluent_kafka.Consumer(settings)))

    def read_until(self, consumer, last):
        def receive():
            return [record.value().decode() for record in consumer.consume(100, 0.2) if not record.error()]

        return collect(receive, lambda values: last in values)

    def read_topic(self, topic, last):
        consumer = self.open_consumer("kafka-check", **{"isolation.level": "read_committed"})
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
        return self.read_until(consumer, last)


class KafkaReaders(Kafka):
    """Paused consumers, each of one partition. The lost history creates `kafka-late`, and grows `kafka-grown`."""

    name = "kafka"
    partitions = (("kafka-old", 0), ("kafka-late", 0), ("kafka-grown", 1))

    def before(self):
        self.create_topic("kafka-old")
        self.create_topic("kafka-grown")
        self.write("kafka-old", numbered("kept", 10))

    def create_partition(self, topic):
        if topic == "kafka-late":
            self.create_topic(topic)
        elif topic == "kafka-grown":
            self.admin.create_partitions([NewPartitions(topic, 2)])[topic].result(TIMEOUT_S)

    def in_lost_history(self):
        self.consumers = {}
        for topic, partition in self.partitions:
            self.create_partition(topic)
            self.write(topic, numbered("lost", 10), partition)
            consumer = self.consumers[topic] = self.open_consumer(topic, **{"topic.metadata.refresh.interval.ms": 500})
            consumer.assign([confluent_kafka.TopicPartition(topic, partition, confluent_kafka.OFFSET_BEGINNING)])
            self.read_until(consumer, "lost 9")
            consumer.pause(consumer.assignment())


class KafkaGroups(Kafka):
    """A member of a group of each protocol. In the lost history it gets later generations."""

    name = "kafka-groups"
    protocols = ("classic", "consumer")

    def join(self, protocol):
        settings = {"group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        if protocol == "classic":
            settings["heartbeat.interval.ms"] = 200
        consumer = self.open_consumer(f"{self.name}-{protocol}", **settings)
        consumer.subscribe([f"{self.name}-{protocol}"])
        return consumer

    def before(self):
        self.members = {}
        for protocol in self.protocols:
            self.create_topic(f"{self.name}-{protocol}")
            self.create_topic(f"{self.name}-{protocol}-more")
            self.members[protocol] = self.join(protocol)
            self.pass_records(protocol, "", ["kept"])

    def pass_records(self, protocol, suffix, values):
        self.write(f"{self.name}-{protocol}{suffix}", values)
        return self.read_until(self.members[protocol], values[-1])

    def in_lost_history(self):
        for protocol, member in self.members.items():
            member.subscribe([f"{self.name}-{protocol}", f"{self.name}-{protocol}-more"])
            self.pass_records(protocol, "-more", ["rebalanced"])
            self.pass_records(protocol, "", numbered("lost", 5))
            member.commit(asynchronous=False)


class KafkaProducers(Kafka):
    """Each producer has a topic of its name."""

    name = "kafka-producers"

    def transactional(self, name):
        producer = confluent_kafka.Producer(self.settings | {"transactional.id": name})
        producer.init_transactions(TIMEOUT_S)
        return producer

    def begin(self, name, value):
        self.producers[name].begin_transaction()
        assert self.write(name, [value], producer=self.producers[name]) == [None]

    def before(self):
        self.aborting, self.halfway, self.late, self.idempotent = (f"{self.name}-{number}" for number in range(4))
        for name in [self.aborting, self.halfway, self.late, self.idempotent]:
            self.create_topic(name)
        self.producers = {self.idempotent: confluent_kafka.Producer(self.settings | {"enable.idempotence": True})}
        self.write(self.idempotent, ["kept"], producer=self.producers[self.idempotent])
        self.start_again()

    def start_again(self):
        """What a program does when it is fenced."""
        self.producers |= {name: self.transactional(name) for name in [self.aborting, self.halfway]}
        self.begin(self.aborting, "aborted")

    def in_lost_history(self):
        self.producers[self.aborting].abort_transaction(TIMEOUT_S)
        self.producers[self.late] = self.transactional(self.late)
        self.begin(self.halfway, "first half")
        self.begin(self.late, "first half")
        self.write(self.idempotent, ["lost"], producer=self.producers[self.idempotent])


class Sqs(protocols.Sqs):
    """A standard queue, and a FIFO queue and topic."""

    def before(self):
        self.create()
        attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        self.fifo = self.sqs.create_queue(QueueName="sqs.fifo", Attributes=attributes)["QueueUrl"]
        attributes = {"FifoTopic": "true", "ContentBasedDeduplication": "true"}
        self.topic = self.sns.create_topic(Name="sqs-topic.fifo", Attributes=attributes)["TopicArn"]

    def send_in_order(self, body):
        """Returns the responses of the queue and of the topic."""
        sent = self.sqs.send_message(QueueUrl=self.fifo, MessageBody=body, MessageGroupId="g")
        return sent, self.sns.publish(TopicArn=self.topic, Message=body, MessageGroupId="g")

    def in_lost_history(self):
        self.send(["lost"])
        self.handle = receive_body(self, "lost")
        self.sent = self.send_in_order("lost")


class PubSub(protocols.PubSub):
    def publish(self, body):
        return self.publisher.publish(topic=self.topic, messages=[{"data": body.encode()}]).message_ids[0]

    def before(self):
        self.create()

    def in_lost_history(self):
        self.message_id = self.publish("lost")
        self.ack_id = receive_body(self, "lost")


class ServiceBus(protocols.ServiceBus):
    """Its links are opened again for each step, as the SDK does after a lost connection."""

    sessions = "servicebus-sessions"

    def before(self):
        with ServiceBusAdministrationClient.from_connection_string(self.connection_string, **self.options) as admin:
            admin.create_queue(self.name, lock_duration=timedelta(seconds=LEASE_S))
            admin.create_queue(self.sessions, lock_duration=timedelta(seconds=LEASE_S), requires_session=True)
            admin.create_topic("servicebus-topic")
            admin.create_subscription("servicebus-topic", "all")

    def schedule(self, body):
        """Returns the sequence numbers in the queue and in the topic."""
        due = datetime.now(UTC) + timedelta(hours=1)
        with (
            self.client.get_queue_sender(self.name) as queue,
            self.client.get_topic_sender("servicebus-topic") as topic,
        ):
            return [sender.schedule_messages(ServiceBusMessage(body), due)[0] for sender in [queue, topic]]

    def lock(self, body):
        """Sends a message, and receives it."""
        with self.client.get_queue_sender(self.name) as sender:
            sender.send_messages(ServiceBusMessage(body))
        self.receiver = None
        return receive_body(self, body)

    def lock_session(self, body):
        """Sends a message to the one session, and returns a receiver that has locked both, with the message."""
        with self.client.get_queue_sender(self.sessions) as sender:
            sender.send_messages(ServiceBusMessage(body, session_id="one"))
        receiver = self.client.get_queue_receiver(self.sessions, session_id="one")
        (message,) = receiver.receive_messages(max_wait_time=TIMEOUT_S)
        assert str(message) == body
        return receiver, message

    def in_lost_history(self):
        self.session_receiver, self.of_session = self.lock_session("lost")
        self.scheduled = self.schedule("lost")
        self.deferred = self.lock("deferred")
        self.receiver.defer_message(self.deferred)
        self.receiver.close()
        self.locked = self.lock("lost")


class IbmMq(protocols.IbmMq):
    """Its messages come from a native sender, so their ids are derived from their positions."""

    def browse_id(self):
        self.connection.close()
        self._request("GET", "message")
        return self.headers["ibm-mq-md-messageId"]

    def before(self):
        self.create()

    def in_lost_history(self):
        self.nodes.ask("send", self.name, "lost")
        self.message_id = self.browse_id()


class RabbitMq(protocols.RabbitMq):
    def __exit__(self, *error):
        # The connections from before the disaster cannot be closed.
        with suppress(pika.exceptions.AMQPError):
            super().__exit__(*error)

    def before(self):
        self.create()
        self.send(["kept"])

    def in_lost_history(self):
        self.connect()
        self.tag = receive_body(self, "kept")


class Amqp10(protocols.PasswordClient):
    name = "amqp10"

    def connect(self):
        tls = SSLDomain(SSLDomain.MODE_CLIENT)
        tls.set_trusted_ca_db(str(self.nodes.authority))
        tls.set_peer_authentication(SSLDomain.VERIFY_PEER_NAME)
        login = {"user": self.credentials.name, "password": self.credentials.secret, "allowed_mechs": "PLAIN"}
        url = f"amqps://localhost:{self.nodes.gateway_ports[1]}"
        self.connection = BlockingConnection(url, TIMEOUT_S, Container(), tls, **login)

    def take(self):
        self.receiver = self.connection.create_receiver(self.name, credit=1)
        return self.receiver.receive(TIMEOUT_S)

    def before(self):
        self.nodes.ask("queue", "create", self.name)
        self.connection.create_sender(self.name).send(Message("kept", durable=True))

    def in_lost_history(self):
        self.connect()
        assert self.take().body == "kept"


class Holders(ExitStack):
    """The programs by their class."""

    def __init__(self, nodes, kinds):
        super().__init__()
        self.by_kind = {kind: self.enter_context(kind(nodes, kind.create_user(nodes))) for kind in kinds}

    def __getitem__(self, kind):
        return self.by_kind[kind]

    def __iter__(self):
        return iter(self.by_kind.values())
