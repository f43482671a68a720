"""The rows of SQS, SNS, Pub/Sub and Service Bus."""

import json
import time
from datetime import UTC, datetime, timedelta

import protocols
from azure.servicebus import ServiceBusMessage
from azure.servicebus.management import ServiceBusAdministrationClient, SqlRuleAction
from cells import Protocol, operation
from google import pubsub_v1
from phalanx_harness import wait_until

SCHEMA = {"type_": "AVRO", "definition": '{"type": "record", "name": "Receipt", "fields": []}'}


class Sqs(Protocol, protocols.Sqs):
    """Another region has claimed each name, so `invoices` is stored as `invoices+scope-us-east-1`."""

    title = "SQS"
    refusal = "AccessDenied"
    is_reusable = True

    def connect(self):
        super().connect()
        self.elsewhere = self.open("sqs", "eu-west-1")

    def prepare(self):
        for client in [self.elsewhere, self.sqs]:
            client.create_queue(QueueName=self.named("invoices#"))

    @property
    def queue(self):
        return f"{self.sqs.meta.endpoint_url}/000000000000/invoices{self.number}"

    @operation("`CreateQueue`", "manage new-invoices#")
    def create_queue(self):
        self.sqs.create_queue(QueueName=self.named("new-invoices#"))

    @operation("`GetQueueAttributes`", "observe invoices#")
    def describe(self):
        self.sqs.get_queue_attributes(QueueUrl=self.queue, AttributeNames=["All"])

    @operation("`SendMessage`", "send invoices#")
    def send_message(self):
        self.sqs.send_message(QueueUrl=self.queue, MessageBody="body")

    @operation("`ReceiveMessage`", "receive invoices#")
    def receive_message(self):
        self.sqs.receive_message(QueueUrl=self.queue)

    def receipt(self) -> dict[str, str]:
        self.send_message()
        (message,) = self.sqs.receive_message(QueueUrl=self.queue, WaitTimeSeconds=20)["Messages"]
        return {"QueueUrl": self.queue, "ReceiptHandle": message["ReceiptHandle"]}

    @operation("`DeleteMessage`", "receive invoices#")
    def delete_message(self) -> None:
        self.sqs.delete_message(**self.owner.receipt())

    @operation("`ChangeMessageVisibility`", "receive invoices#")
    def extend(self) -> None:
        self.sqs.change_message_visibility(**self.owner.receipt(), VisibilityTimeout=60)

    def arn(self, queue: str) -> str:
        return self.named(f"arn:aws:sqs:us-east-1:000000000000:{queue}")

    def add_dead_letters(self, batch_count: int) -> dict[str, str]:
        """Returns the parameters of a task that moves them."""
        url = self.sqs.create_queue(QueueName=self.named("failed#"))["QueueUrl"]
        policy = json.dumps({"deadLetterTargetArn": self.arn("failed#"), "maxReceiveCount": 9})
        self.sqs.set_queue_attributes(QueueUrl=self.queue, Attributes={"RedrivePolicy": policy})
        for _ in range(batch_count):
            self.sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": str(n), "MessageBody": "m"} for n in range(10)])
        return {"SourceArn": self.arn("failed#"), "DestinationArn": self.arn("invoices#")}

    def last_task(self) -> dict:
        tasks = self.sqs.list_message_move_tasks(SourceArn=self.arn("failed#")).get("Results")
        return tasks[0] if tasks else {}

    @operation("`StartMessageMoveTask`, until the task has ended", "manage failed#", "send invoices#")
    def move(self) -> None:
        self.sqs.start_message_move_task(**self.owner.add_dead_letters(1))
        wait_until("the task has ended", lambda: self.owner.last_task()["Status"] != "RUNNING")
        task = self.owner.last_task()
        assert task["Status"] == "COMPLETED", task

    @operation("`ListMessageMoveTasks`", "observe failed#")
    def list_moves(self) -> None:
        self.owner.add_dead_letters(0)
        self.last_task()

    @operation("`CancelMessageMoveTask`", "manage failed#")
    def cancel_move(self) -> None:
        move = self.owner.add_dead_letters(10)
        # A refused cell leaves its task running.
        task = self.owner.last_task() or self.owner.sqs.start_message_move_task(**move, MaxNumberOfMessagesPerSecond=1)
        self.sqs.cancel_message_move_task(TaskHandle=task["TaskHandle"])

    @operation("`SetQueueAttributes`", "manage invoices#")
    def change(self):
        self.sqs.set_queue_attributes(QueueUrl=self.queue, Attributes={"VisibilityTimeout": "7"})

    @operation("`TagQueue`", "manage invoices#")
    def tag(self):
        self.sqs.tag_queue(QueueUrl=self.queue, Tags={"team": "a"})

    @operation("`PurgeQueue`", "manage invoices#")
    def purge(self):
        self.sqs.purge_queue(QueueUrl=self.queue)

    @operation("`DeleteQueue`", "manage invoices#")
    def delete_queue(self):
        self.sqs.delete_queue(QueueUrl=self.queue)


class Sns(Protocol, protocols.Sqs):
    """The topic `alerts` is stored as `alerts.topic`."""

    name = "sns"
    title = "SNS"
    refusal = "AuthorizationError"
    is_reusable = True

    def prepare(self):
        self.sns.create_topic(Name=self.named("alerts#"))
        for queue in ["pager#", "inbox#"]:
            self.sqs.create_queue(QueueName=self.named(queue))
        self.attach("pager#")

    @property
    def topic(self):
        return self.named("arn:aws:sns:us-east-1:000000000000:alerts#")

    def attach(self, queue):
        endpoint = self.named(f"arn:aws:sqs:us-east-1:000000000000:{queue}")
        return self.sns.subscribe(TopicArn=self.topic, Protocol="sqs", Endpoint=endpoint)["SubscriptionArn"]

    @operation("`CreateTopic`", "manage new-alerts#")
    def create_topic(self):
        self.sns.create_topic(Name=self.named("new-alerts#"))

    @operation("`GetTopicAttributes`", "observe alerts#")
    def describe(self):
        self.sns.get_topic_attributes(TopicArn=self.topic)

    @operation("`Publish`", "send alerts#")
    def publish(self):
        self.sns.publish(TopicArn=self.topic, Message="body")

    @operation("`Subscribe`, then change and end that subscription", "subscribe alerts#", "send inbox#")
    def subscribe(self):
        own = self.attach("inbox#")
        self.sns.set_subscription_attributes(
            SubscriptionArn=own, AttributeName="RawMessageDelivery", AttributeValue="true"
        )
        self.sns.unsubscribe(SubscriptionArn=own)

    @operation("`Unsubscribe` another subscriber", "manage alerts#")
    def unsubscribe(self):
        (other,) = self.sns.list_subscriptions_by_topic(TopicArn=self.topic)["Subscriptions"]
        self.sns.unsubscribe(SubscriptionArn=other["SubscriptionArn"])

    @operation("`SetTopicAttributes`", "manage alerts#")
    def change(self):
        self.sns.set_topic_attributes(TopicArn=self.topic, AttributeName="DisplayName", AttributeValue="A")

    @operation("`DeleteTopic`", "manage alerts#")
    def delete_topic(self):
        self.sns.delete_topic(TopicArn=self.topic)


class PubSub(Protocol, protocols.PubSub):
    """The subscription `billing` is stored as `/billing`, and the snapshot `monday` as `/snapshot:monday`."""

    title = "Pub/Sub"
    refusal = r"^PermissionDenied\("
    is_reusable = True

    def connect(self) -> None:
        super().connect()
        transport = pubsub_v1.SchemaServiceClient.get_transport_class("grpc")
        self.schemas = pubsub_v1.SchemaServiceClient(transport=transport(channel=self.publisher.transport.grpc_channel))

    def prepare(self):
        self.create_schema("receipt#")
        self.publisher.create_topic(name=self.topic)
        self.subscriber.create_subscription(name=self.subscription, topic=self.topic)
        self.subscriber.create_snapshot(name=self.path("snapshots/monday#"), subscription=self.subscription)

    def path(self, name):
        return self.named(f"projects/default/{name}")

    @property
    def topic(self):
        return self.path("topics/orders#")

    @property
    def subscription(self):
        return self.path("subscriptions/billing#")

    @operation("`CreateTopic`", "manage new-orders#")
    def create_topic(self):
        self.publisher.create_topic(name=self.path("topics/new-orders#"))

    @operation("`GetTopic`", "observe orders#")
    def describe(self):
        self.publisher.get_topic(topic=self.topic)

    @operation("`Publish`", "send orders#")
    def publish(self):
        self.send(["body"])

    @operation("`CreateSubscription`", "subscribe orders#", "manage new-billing#")
    def subscribe(self):
        self.subscriber.create_subscription(name=self.path("subscriptions/new-billing#"), topic=self.topic)

    @operation("`GetSubscription`", "observe billing#")
    def describe_subscription(self):
        self.subscriber.get_subscription(subscription=self.subscription)

    @operation("`Pull`", "receive billing#")
    def pull(self):
        self.receive()

    def ack_ids(self) -> list[str]:
        self.publish()
        return [ack_id for _, ack_id in wait_until("a message arrives", self.receive)]

    @operation("`Acknowledge`", "receive billing#")
    def acknowledge(self) -> None:
        self.settle(self.owner.ack_ids())

    @operation("`ModifyAckDeadline`", "receive billing#")
    def extend(self) -> None:
        ack_ids = self.owner.ack_ids()
        self.subscriber.modify_ack_deadline(subscription=self.subscription, ack_ids=ack_ids, ack_deadline_seconds=60)

    @operation("`UpdateSubscription`", "manage billing#")
    def change_subscription(self):
        changed = {"name": self.subscription, "ack_deadline_seconds": 30}
        self.subscriber.update_subscription(subscription=changed, update_mask={"paths": ["ack_deadline_seconds"]})

    @operation("`CreateSnapshot`", "subscribe orders#", "browse billing#", "manage new-monday#")
    def create_snapshot(self):
        self.subscriber.create_snapshot(name=self.path("snapshots/new-monday#"), subscription=self.subscription)

    @operation("`Seek` to a time", "manage billing#")
    def seek(self):
        self.subscriber.seek({"subscription": self.subscription, "time": {"seconds": int(time.time())}})

    @operation("`Seek` to a snapshot", "manage billing#", "browse monday#")
    def seek_to_snapshot(self):
        self.subscriber.seek({"subscription": self.subscription, "snapshot": self.path("snapshots/monday#")})

    @operation("`DeleteSnapshot`", "manage monday#")
    def delete_snapshot(self):
        self.subscriber.delete_snapshot(snapshot=self.path("snapshots/monday#"))

    @operation("`DeleteSubscription`", "manage billing#")
    def unsubscribe(self):
        self.subscriber.delete_subscription(subscription=self.subscription)

    @operation("`DetachSubscription`", "manage orders#")
    def detach(self):
        self.publisher.detach_subscription({"subscription": self.subscription})

    @operation("`DeleteTopic`", "manage orders#")
    def delete_topic(self):
        self.publisher.delete_topic(topic=self.topic)

    @operation("`CreateSchema`", "manage new-receipt#")
    def create_schema(self, name: str = "new-receipt#") -> None:
        self.schemas.create_schema(parent="projects/default", schema_id=self.named(name), schema=SCHEMA)

    @operation("`CommitSchema`", "manage receipt#")
    def commit_schema(self) -> str:
        return self.schemas.commit_schema(name=self.path("schemas/receipt#"), schema=SCHEMA).revision_id

    @operation("`RollbackSchema`", "manage receipt#")
    def roll_schema_back(self) -> None:
        self.schemas.rollback_schema(name=self.path("schemas/receipt#"), revision_id=self.owner.commit_schema())

    @operation("`DeleteSchemaRevision`", "manage receipt#")
    def delete_revision(self) -> None:
        self.schemas.delete_schema_revision(name=self.path(f"schemas/receipt#@{self.owner.commit_schema()}"))

    @operation("`DeleteSchema`", "manage receipt#")
    def delete_schema(self) -> None:
        self.schemas.delete_schema(name=self.path("schemas/receipt#"))


class ServiceBus(Protocol, protocols.ServiceBus):
    """Entities are stored in lower case."""

    title = "Service Bus"
    refusal = "(?i)unauthorized"

    def connect(self):
        super().connect()
        admin = ServiceBusAdministrationClient.from_connection_string(self.connection_string, **self.options)
        self.admin = self.enter_context(admin)

    def prepare(self):
        self.admin.create_queue(self.named("Bonuses#"))
        self.admin.create_topic(self.named("Events#"))
        self.admin.create_subscription(self.named("Events#"), "Audit")

    @operation("create a queue", "manage NewBonuses#")
    def create_queue(self):
        self.admin.create_queue(self.named("NewBonuses#"))

    @operation("read a queue's settings", "observe Bonuses#")
    def describe(self):
        self.admin.get_queue(self.named("Bonuses#"))

    @operation("send", "send Bonuses#")
    def send_message(self):
        self.client.get_queue_sender(self.named("Bonuses#")).send_messages(ServiceBusMessage("body"))

    @operation("schedule", "send Bonuses#")
    def schedule(self):
        due = datetime.now(UTC) + timedelta(hours=1)
        self.client.get_queue_sender(self.named("Bonuses#")).schedule_messages(ServiceBusMessage("body"), due)

    @operation("receive", "receive Bonuses#")
    def receive_message(self):
        self.enter_context(self.client.get_queue_receiver(self.named("Bonuses#")))

    @operation("receive dead letters", "receive Bonuses#")
    def receive_dead_letters(self):
        self.enter_context(self.client.get_queue_receiver(self.named("Bonuses#"), sub_queue="deadletter"))

    @operation("peek with Python's SDK", "browse Bonuses#", "receive Bonuses#")
    def peek(self):
        self.client.get_queue_receiver(self.named("Bonuses#")).peek_messages()

    @operation("update a queue", "manage Bonuses#")
    def change(self):
        self.admin.update_queue(self.admin.get_queue(self.named("Bonuses#")), max_delivery_count=3)

    @operation("delete a queue", "manage Bonuses#")
    def delete_queue(self):
        self.admin.delete_queue(self.named("Bonuses#"))

    @operation("send to a topic", "send Events#")
    def publish(self):
        self.client.get_topic_sender(self.named("Events#")).send_messages(ServiceBusMessage("body"))

    @operation("create a subscription", "subscribe Events#", "manage Events#/Subscriptions/New")
    def subscribe(self):
        self.admin.create_subscription(self.named("Events#"), "New")

    @operation("receive from a subscription", "receive Events#/Subscriptions/Audit")
    def receive_published(self):
        self.enter_context(self.client.get_subscription_receiver(self.named("Events#"), "Audit"))

    @operation(
        "update a subscription", "subscribe Events#", "manage Events#/Subscriptions/Audit", is_open_to_managers=True
    )
    def change_subscription(self):
        topic = self.named("Events#")
        self.admin.update_subscription(topic, self.admin.get_subscription(topic, "Audit"), max_delivery_count=3)

    @operation("add a rule", "subscribe Events#", "manage Events#/Subscriptions/Audit", is_open_to_managers=True)
    def add_rule(self):
        self.admin.create_rule(self.named("Events#"), "Audit", "all")

    @operation("add a rule with an action", "manage Events#")
    def add_action(self):
        self.admin.create_rule(self.named("Events#"), "Audit", "marked", action=SqlRuleAction("SET seen = 1"))

    @operation(
        "delete a subscription", "subscribe Events#", "manage Events#/Subscriptions/Audit", is_open_to_managers=True
    )
    def unsubscribe(self):
        self.admin.delete_subscription(self.named("Events#"), "Audit")

    @operation("delete a topic", "manage Events#")
    def delete_topic(self):
        self.admin.delete_topic(self.named("Events#"))
