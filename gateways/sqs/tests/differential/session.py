"""Runs the steps of a program, and tells the model of each call. A step without an object does nothing."""

import json
import time
from collections import defaultdict
from contextlib import closing, contextmanager

import model
from client import ACCOUNT, Client, body_of, delivery_of, given, sns_attributes
from model import LONG_S, Content, Model, Span, Subscription, require
from phalanx_harness import wait_until
from phalanx_harness.differential import Inconclusive

#: How long a message that is due may take to come.
PATIENCE_S = 30
SHRINKING_PATIENCE_S = 3
POLL_S = 0.25
BATCH_COUNT_MAX = 10
COUNTS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]


@contextmanager
def side(address, run):
    with closing(Session(address, run)) as session:
        # The server would close an idle connection, and the next call opens another.
        run.surroundings.keep_alive = session.client.http.close
        yield lambda step: step.call(session)


def now():
    return Span(time.monotonic(), time.monotonic())


class Session:
    def __init__(self, address, run):
        self.client = Client(address)
        self.model = Model()
        self.prefix = run.name
        self.patience_s = SHRINKING_PATIENCE_S if run.is_shrinking else PATIENCE_S
        self.urls = {}
        self.topic = None
        self.subscription_arns = {}
        #: By queue, the deliveries that were neither deleted nor released, with those that have timed out.
        self.held = defaultdict(list)
        self.attempt_count = 0

    def close(self):
        with closing(self.client.http):
            if self.topic:
                self._sns("DeleteTopic", TopicArn=self.topic)
            for name in self.model.queues:
                self._sqs("DeleteQueue", name)

    def fifo(self):
        """As the first step, it makes the topic and all queues FIFO."""
        self.model = Model(is_fifo=True)

    def wait(self, seconds):
        time.sleep(seconds)

    def reconnect(self):
        """Follows a crash. No call was open, and a receipt handle outlasts its connection, so nothing changes."""
        self.client.http.close()

    def queue(self, name, **settings):
        """Creates a queue, or changes the given settings."""
        if settings.get("redrive") and settings["redrive"][0] not in self.model.queues:
            self.queue(settings["redrive"][0])
        if name not in self.model.queues:
            attributes = self._attributes({"visibility_s": LONG_S} | settings) | self._type("FifoQueue")
            response = self.client.sqs("CreateQueue", QueueName=self._name(name), Attributes=attributes)
            require("QueueUrl" in response, model.ACCEPTED, None, response)
            self.urls[name] = response["QueueUrl"]
        elif attributes := self._attributes(settings):
            self._sqs("SetQueueAttributes", name, Attributes=attributes)
        self.model.configure(name, now(), **settings)

    def delete_queue(self, name):
        if name in self.model.queues:
            self._sqs("DeleteQueue", name)
            self.model.delete_queue(name)
            self.held[name].clear()

    def purge(self, name):
        if name in self.model.queues:
            error = self.client.sqs("PurgeQueue", QueueUrl=self.urls[name]).get("__type")
            require(not error or "PurgeQueueInProgress" in error, model.ACCEPTED, None, error)
            if not error:
                self.model.purge(name)

    def subscribe(self, name, raw=False, colours=(), dead_letters=None):
        if name in self.model.subscriptions or name not in self.model.queues:
            return
        if dead_letters:
            self.queue(dead_letters)
        attributes = sns_attributes(
            RawMessageDelivery=json.dumps(raw),
            FilterPolicy=json.dumps({"colour": colours}) if colours else None,
            RedrivePolicy=dead_letters and json.dumps({"deadLetterTargetArn": self._arn(dead_letters)}),
        )
        response = self._sns(
            "Subscribe", TopicArn=self._topic(), Protocol="sqs", Endpoint=self._arn(name), **attributes
        )
        self.subscription_arns[name] = response["SubscriptionArn"]
        self.model.subscriptions[name] = Subscription(colours, dead_letters)

    def refilter(self, name, colours):
        if name in self.model.subscriptions:
            self._sns(
                "SetSubscriptionAttributes",
                SubscriptionArn=self.subscription_arns[name],
                AttributeName="FilterPolicy",
                AttributeValue=json.dumps({"colour": colours} if colours else {}),
            )
            self.model.subscriptions[name].colours = colours

    def unsubscribe(self, name):
        if self.model.subscriptions.pop(name, None):
            self._sns("Unsubscribe", SubscriptionArn=self.subscription_arns[name])

    def send(self, name, *labels, delay_s=None, unique=None, **fields):
        if name not in self.urls:
            return
        contents = [self._content(label, fields) for label in labels]
        entries = [
            {
                "MessageBody": body_of(content),
                "MessageAttributes": {"colour": {"DataType": "String", "StringValue": content.colour}},
                "MessageGroupId": content.group,
                "MessageDeduplicationId": unique,
                "DelaySeconds": delay_s,
            }
            for content in contents
        ]
        is_valid = name in self.model.queues and sum(one.size for one in contents) <= model.QUEUE_BYTES_MAX
        for content, error in zip(contents, self._batch("SendMessage", name, entries)):
            require(is_valid == (error is None), model.ACCEPTED, is_valid, error)
            if is_valid:
                self.model.send(name, content, self.client.span, delay_s, unique)

    def publish(self, label, unique=None, **fields):
        content = self._content(label, fields)
        attribute = {"Name": "colour", "Value.DataType": "String", "Value.StringValue": content.colour}
        response = self.client.sns(
            "Publish",
            TopicArn=self._topic(),
            Message=body_of(content),
            MessageGroupId=content.group,
            MessageDeduplicationId=unique,
            **{f"MessageAttributes.entry.1.{key}": value for key, value in attribute.items()},
        )
        is_valid = content.size <= model.TOPIC_BYTES_MAX
        require(is_valid == ("Code" not in response), model.ACCEPTED, is_valid, response)
        if is_valid:
            self.model.publish(content, self.client.span, unique)

    def receive(self, name, count=BATCH_COUNT_MAX, visibility_s=None, wait_s=0):
        """Tries again for as long as nothing comes although something must."""
        if name not in self.model.queues:
            return []
        deadline_s = time.monotonic() + self.patience_s
        while not (deliveries := self._receive_once(name, count, visibility_s, wait_s)):
            if not (owed := self.model.owed(name, self.client.span)):
                break
            require(self.client.span.earliest_s < deadline_s, model.DELIVERED, owed, [])
            wait_s = 1
        return deliveries

    def receive_twice(self, name, visibility_s, pause_s, count=BATCH_COUNT_MAX):
        """Repeats a receive under its attempt id, as after a lost response."""
        first = self.receive(name, count, visibility_s)
        if not first or not self.model.is_fifo:
            return
        time.sleep(pause_s)
        # A repetition after the timeout is undefined, so none begins in the timeout's second half.
        if self.model.can_repeat(first, now().plus(visibility_s / 2)):
            again = self._attempt(name, count, visibility_s, 0)
            if not self.model.can_repeat(first, self.client.span):
                raise Inconclusive("a repeated receive took half of the visibility timeout")
            self.model.repeat(first, again, visibility_s, self.client.span)

    def delete(self, name, *indexes):
        self._settle(name, self._pick(name, indexes), None)

    def change(self, name, visibility_s, *indexes):
        self._settle(name, self._pick(name, indexes), visibility_s)

    def move_back(self, name):
        queues = self.model.queues
        is_target = name in queues and any(one.redrive and one.redrive[0] == name for one in queues.values())
        if not is_target or any(message.source not in queues for message in self.model.within(name)):
            return
        # A task may wait for messages in flight.
        self._release(name)
        began = now()
        self._sqs("StartMessageMoveTask", None, SourceArn=self._arn(name))

        def final_status():
            status = self._sqs("ListMessageMoveTasks", None, SourceArn=self._arn(name))["Results"][0]["Status"]
            return status != "RUNNING" and status

        status = wait_until("the move task has ended", final_status)
        self.model.move_back(name, status == "COMPLETED", began.union(now()))

    def drain(self):
        """Every message must come, and then the queues must count no others."""
        for name in self.urls:
            self.queue(name, **({"delay_s": 0} if self.model.queues.get(name, model.Queue()).delay_s else {}))
            self._release(name)
        deadline_s = time.monotonic() + self.patience_s
        while True:
            began = now()
            if sum(self._consume(name) for name in self.urls):
                deadline_s = time.monotonic() + self.patience_s
                continue
            if outstanding := self.model.outstanding(began):
                require(began.earliest_s < deadline_s, model.DELIVERED, outstanding, [])
            elif surplus := self._surplus():
                require(began.earliest_s < deadline_s, model.EMPTIED, None, surplus)
            else:
                return
            time.sleep(POLL_S)

    def _consume(self, name):
        deliveries = self._receive_once(name, BATCH_COUNT_MAX, LONG_S, 0)
        self._settle(name, deliveries, None)
        return len(deliveries)

    def _surplus(self):
        for name in self.urls:
            counts = self._sqs("GetQueueAttributes", name, AttributeNames=COUNTS)["Attributes"]
            if sum(map(int, counts.values())) > len(self.model.within(name)):
                return name, counts
        return None

    def _release(self, name):
        """Ends the long visibility timeouts. The short ones are left to run out."""
        for delivery in self.held[name][::-1]:
            message = self.model.holder(delivery.handle)
            if message and message.visible.latest_s > time.monotonic() + LONG_S / 2:
                self._settle(name, [delivery], 0)

    def _receive_once(self, name, count, visibility_s, wait_s):
        self.attempt_count += 1
        deliveries = self._attempt(name, count, visibility_s, wait_s)
        self.model.receive(name, count, visibility_s, deliveries, self.client.span)
        self.held[name] += deliveries
        return deliveries

    def _attempt(self, name, count, visibility_s, wait_s):
        response = self._sqs(
            "ReceiveMessage",
            name,
            MaxNumberOfMessages=count,
            VisibilityTimeout=visibility_s,
            WaitTimeSeconds=wait_s,
            ReceiveRequestAttemptId=str(self.attempt_count) if self.model.is_fifo else None,
            MessageSystemAttributeNames=["All"],
            MessageAttributeNames=["All"],
        )
        return [delivery_of(message) for message in response.get("Messages", [])]

    def _pick(self, name, indexes):
        """A batch has no order, so it names each message once."""
        held = self.held[name]
        picked = [held[index % len(held)] for index in indexes if held]
        return list({delivery.content: delivery for delivery in picked}.values())

    def _settle(self, name, deliveries, visibility_s):
        action = "DeleteMessage" if visibility_s is None else "ChangeMessageVisibility"
        entries = [{"ReceiptHandle": one.handle, "VisibilityTimeout": visibility_s} for one in deliveries]
        for delivery, error in zip(deliveries, self._batch(action, name, entries)):
            self.model.settle(name, delivery, visibility_s, error, self.client.span)
            if not visibility_s:
                self.held[name].remove(delivery)

    def _batch(self, action, name, entries):
        """Returns the error of each entry, or `None`. One entry goes by the single action."""
        if len(entries) <= 1:
            return [self.client.sqs(action, QueueUrl=self.urls[name], **entry).get("__type") for entry in entries]
        entries = [{"Id": str(index), **given(entry)} for index, entry in enumerate(entries)]
        response = self.client.sqs(f"{action}Batch", QueueUrl=self.urls[name], Entries=entries)
        errors = {failure["Id"]: failure["Code"] for failure in response.get("Failed", [])}
        return [errors.get(entry["Id"], response.get("__type")) for entry in entries]

    def _content(self, label, fields):
        return Content(label, **{"group": "g" if self.model.is_fifo else None} | fields)

    def _attributes(self, settings):
        names = {"visibility_s": "VisibilityTimeout", "delay_s": "DelaySeconds"}
        attributes = {names[key]: str(value) for key, value in settings.items() if key in names}
        if redrive := settings.get("redrive"):
            policy = {"deadLetterTargetArn": self._arn(redrive[0]), "maxReceiveCount": redrive[1]}
            attributes["RedrivePolicy"] = json.dumps(policy)
        elif "redrive" in settings:
            attributes["RedrivePolicy"] = ""
        if settings.get("deduplicates_by_group"):
            attributes["DeduplicationScope"] = "messageGroup"
        return attributes

    def _topic(self):
        if not self.topic:
            attributes = sns_attributes(**self._type("FifoTopic"))
            self.topic = self._sns("CreateTopic", Name=self._name("topic"), **attributes)["TopicArn"]
        return self.topic

    def _type(self, flag):
        return {flag: "true", "ContentBasedDeduplication": "true"} if self.model.is_fifo else {}

    def _name(self, name):
        return f"{self.prefix}-{name}{'.fifo' if self.model.is_fifo else ''}"

    def _arn(self, name):
        return f"arn:aws:sqs:us-east-1:{ACCOUNT}:{self._name(name)}"

    def _sqs(self, action, name, **parameters):
        response = self.client.sqs(action, QueueUrl=self.urls.get(name), **parameters)
        require("__type" not in response, model.ACCEPTED, action, response)
        return response

    def _sns(self, action, **parameters):
        response = self.client.sns(action, **parameters)
        require("Code" not in response, model.ACCEPTED, action, response)
        return response
