"""SNS through boto3, on three nodes with access rules."""

import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError

import pytest
import trustme
from aws_lambda_powertools.utilities.parser.models import SnsNotificationModel
from balancer import Balancer
from botocore.exceptions import ClientError
from endpoint import Endpoint, get, verified
from phalanx_harness import NODES, OLD_LEVEL, PASSWORD, Login, SecuredCluster, wait_until
from sdk import connect, endpoint_of, queue_arn

RAW = {"RawMessageDelivery": "true"}
#: Messages that each topic gets while the nodes are killed, at each level.
MESSAGES = 90


@pytest.fixture(scope="module")
def authority():
    """The nodes trust it, also those that start again."""
    authority = trustme.CA()
    with authority.cert_pem.tempfile() as file, pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", file)
        yield authority


def sns_cluster(phalanx, **options):
    return SecuredCluster(phalanx, gateway="sqs", gateway_config="http_hosts = '127.0.0.1'", **options)


@pytest.fixture(scope="module")
def nodes(phalanx, authority):
    with sns_cluster(phalanx) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def key(nodes):
    return nodes.create_user("owner")


@pytest.fixture(scope="module")
def sqs(nodes, key):
    return connect(endpoint_of(nodes, 1), "sqs", key)


@pytest.fixture(scope="module")
def sns(nodes, key):
    return connect(endpoint_of(nodes, 1), "sns", key)


def subscribe(sns, topic, queue, **attributes):
    answer = sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue_arn(queue), Attributes=attributes)
    return answer["SubscriptionArn"]


def take(sqs, queue, count):
    """Receives and deletes so many messages, and returns their bodies."""
    bodies = []

    def has_all():
        answer = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10, WaitTimeSeconds=1, VisibilityTimeout=600)
        if messages := answer.get("Messages"):
            bodies.extend(message["Body"] for message in messages)
            entries = [{"Id": one["MessageId"], "ReceiptHandle": one["ReceiptHandle"]} for one in messages]
            sqs.delete_message_batch(QueueUrl=queue, Entries=entries)
        return len(bodies) >= count

    wait_until(f"{queue} has given {count} messages", has_all)
    return bodies


def refusal(call, *arguments, **parameters):
    try:
        call(*arguments, **parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    except HTTPError as error:
        return error.code
    return None


@pytest.mark.parametrize("limit", ["ready-max", "ready-bytes-max"])
def test_a_relay_waits_for_a_queue_at_its_limit(nodes, sqs, sns, limit):
    """Messages must wait in the backlog: the outbox of its shard is for other queues, too."""
    topic = sns.create_topic(Name=limit)["TopicArn"]
    shard = nodes.ask("queue", "create", limit, f"--{limit}", "1")["shard"]
    sqs.send_message(QueueUrl=limit, MessageBody="1")
    subscribe(sns, topic, limit, **RAW)
    sns.publish(TopicArn=topic, Message="2")
    [subscription] = nodes.ask("subscription", "list", f"{limit}.topic")

    def backlog():
        return nodes.ask("queue", "info", f"{limit}.topic/{subscription['name']}")

    assert backlog()["shard"] != shard
    wait_until("the relay has returned the message", lambda: backlog()["delivered_total"] > 1)
    assert backlog()["acked_total"] == 0
    assert take(sqs, limit, 2) == ["1", "2"]


@pytest.mark.parametrize("version", ["", "1", "2"], ids=["unsigned", "sha1", "sha256"])
def test_powertools_parses_an_envelope_and_its_signature_verifies(sqs, sns, version):
    name = f"signed{version}"
    sqs.create_queue(QueueName=name)
    many = {f"a{number}": {"DataType": "Number", "StringValue": "1"} for number in range(11)}
    topic = sns.create_topic(Name=name, Attributes={"SignatureVersion": version})["TopicArn"]
    subscribe(sns, topic, name)
    sns.publish(TopicArn=topic, Message='gr\u00fc\u00df "dich"\n', Subject="s", MessageAttributes=many)
    (body,) = take(sqs, name, 1)
    assert len(SnsNotificationModel.model_validate_json(body).MessageAttributes) == len(many)
    assert version or json.loads(body)["Signature"] == "unsigned"
    assert not version or verified(body)["SignatureVersion"] == version


@pytest.mark.parametrize("version", ["", "2"], ids=["unsigned", "signed"])
def test_the_sdk_for_dotnet_gets_a_certificate_url_only_with_a_signature(nodes, key, sns, version):
    dotnet = connect(endpoint_of(nodes, 1), "sqs", key, user_agent="aws-sdk-dotnet-coreclr/4.0.0.0")
    name = f"dotnet{version}"
    dotnet.create_queue(QueueName=name)
    topic = sns.create_topic(Name=name, Attributes={"SignatureVersion": version})["TopicArn"]
    subscribe(sns, topic, name)
    sns.publish(TopicArn=topic, Message="m")
    (body,) = take(dotnet, name, 1)
    assert bool(json.loads(body)["SigningCertURL"]) == bool(version)


def test_sender_id_names_the_caller_and_cannot_be_forged(nodes, sqs, sns):
    def senders():
        answer = sqs.receive_message(QueueUrl="senders", AttributeNames=["SenderId"], WaitTimeSeconds=1)
        return [message["Attributes"]["SenderId"] for message in answer.get("Messages", [])]

    sqs.create_queue(QueueName="senders", Attributes={"VisibilityTimeout": "600"})
    sqs.send_message(QueueUrl="senders", MessageBody="sent")
    assert wait_until("the sent message has come", senders) == ["user:owner"]
    topic = sns.create_topic(Name="senders")["TopicArn"]
    subscribe(sns, topic, "senders")
    sns.publish(TopicArn=topic, Message="published")
    assert wait_until("the published message has come", senders) == ["user:owner"]
    nodes.ask("send", "senders", "forged", "--header", "sqs-sender=user:owner")
    assert wait_until("the forged message has come", senders) == ["000000000000"]


def test_an_https_endpoint_gets_signed_messages_once_it_has_confirmed(sns, authority):
    topic = sns.create_topic(Name="secure")["TopicArn"]
    endpoint = Endpoint(authority)
    url = endpoint.subscribe(sns, topic)
    [pending] = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    assert pending["SubscriptionArn"] == "PendingConfirmation"
    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"]["SubscriptionsPending"] == "1"
    sns.publish(TopicArn=topic, Message="not confirmed yet")
    assert refusal(get, url[:-8] + "00000000") == 400
    get(url)
    sns.publish(TopicArn=topic, MessageStructure="json", Message=json.dumps({"default": "d", "https": "h"}))
    envelopes = [verified(body) for body in wait_until("the notification has come", endpoint.bodies)]
    assert {envelope["Message"] for envelope in envelopes} == {"h"}
    assert endpoint.requests[-1][0]["authorization"] == "Basic YW5uOnB3"
    assert ":****@" in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"][0]["Endpoint"]
    assert refusal(get, envelopes[0]["UnsubscribeURL"]) == 403


def test_a_failing_endpoint_is_retried_by_its_policy_before_the_dead_letter(sqs, sns):
    sqs.create_queue(QueueName="undeliverable")
    topic = sns.create_topic(Name="retried")["TopicArn"]
    retries = json.dumps({"healthyRetryPolicy": {"minDelayTarget": 1, "numRetries": 2, "numNoDelayRetries": 1}})
    redrive = json.dumps({"deadLetterTargetArn": queue_arn("undeliverable")})
    endpoint = Endpoint()
    get(endpoint.subscribe(sns, topic, **RAW, DeliveryPolicy=retries, RedrivePolicy=redrive))
    for status in ["200", "404", "503"]:
        sns.publish(TopicArn=topic, Message=status)
    assert sorted(take(sqs, "undeliverable", 2)) == ["404", "503"]
    assert Counter(endpoint.bodies()) == {"200": 1, "404": 1, "503": 3}, endpoint.bodies()


def test_a_slow_endpoint_gets_all_that_was_published_before_it_is_unsubscribed(sns):
    topic = sns.create_topic(Name="slow")["TopicArn"]
    endpoint = Endpoint()
    throttle = json.dumps({"throttlePolicy": {"maxReceivesPerSecond": 1}})
    get(endpoint.subscribe(sns, topic, **RAW, DeliveryPolicy=throttle))
    # They take longer than the 15 s for which the call waits.
    published = {f"m{number}" for number in range(20)}
    for text in published:
        sns.publish(TopicArn=topic, Message=text)
    [subscription] = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    sns.unsubscribe(SubscriptionArn=subscription["SubscriptionArn"])
    wait_until("the backlog is delivered", lambda: set(endpoint.bodies()) == published)
    assert endpoint.bodies("UnsubscribeConfirmation") == []


def test_subscribers_and_publishers_can_do_their_part_and_no_more(nodes, sqs, sns):
    sqs.create_queue(QueueName="foreign")
    topic = sns.create_topic(Name="news")["TopicArn"]
    foreign = subscribe(sns, topic, "foreign")
    key = nodes.create_user("reader", [("allow", "receive", "news.topic"), ("allow", "send", "own")])
    reader = connect(endpoint_of(nodes, 1), "sns", key)
    writer = connect(endpoint_of(nodes, 1), "sns", nodes.create_user("writer", [("allow", "send", "*")]))
    writer.publish(TopicArn=writer.create_topic(Name="news")["TopicArn"], Message="m")
    own = subscribe(reader, topic, "own")
    policy = json.dumps({"deadLetterTargetArn": queue_arn("foreign")})
    change = {"AttributeName": "RedrivePolicy", "AttributeValue": policy}
    refusals = [
        refusal(subscribe, writer, topic, "own"),
        refusal(subscribe, reader, topic, "foreign"),
        refusal(reader.set_subscription_attributes, SubscriptionArn=own, **change),
        refusal(reader.unsubscribe, SubscriptionArn=foreign),
        refusal(reader.publish, TopicArn=topic, Message="m"),
        refusal(reader.delete_topic, TopicArn=topic),
    ]
    assert set(refusals) == {"AuthorizationError"}, refusals
    reader.unsubscribe(SubscriptionArn=own)


def test_sts_names_the_user_of_a_key(nodes):
    key = nodes.create_user("caller", [("allow", "send", "own")])
    assert connect(endpoint_of(nodes, 1), "sts", key).get_caller_identity()["Arn"].endswith(":user/caller")


def test_only_the_administrator_reads_the_signing_key(nodes, sns):
    # The key is made when the first message is signed.
    Endpoint().subscribe(sns, sns.create_topic(Name="first-signature")["TopicArn"])
    kind = "~gateway.secret.sns.key"
    assert "PRIVATE KEY" in nodes.run("record", "get", kind, "signing").stdout
    for words in [["get", kind, "signing"], ["list", kind], ["watch", kind, "--count", "1"]]:
        assert "may not" in nodes.run("record", *words, login=Login("owner", PASSWORD)).stderr, words


def test_a_denying_policy_and_encryption_are_accepted_with_a_warning(nodes, sqs, sns):
    def warning_count():
        return nodes.log(1).read_text().count("a protection without effect")

    for effect in ["Allow", "Deny"]:
        assert warning_count() == 0
        sns.create_topic(Name=effect, Attributes={"Policy": json.dumps({"Statement": [{"Effect": effect}]})})
    sqs.create_queue(QueueName="encrypted", Attributes={"SqsManagedSseEnabled": "True"})
    wait_until("the log has both warnings", lambda: warning_count() == 2)


def check_deliveries_while_nodes_are_killed(nodes, key):
    """Each node is killed in turn, so each relay and each leader is."""
    sqs, sns = (connect(endpoint_of(nodes, 1), service, key) for service in ["sqs", "sns"])
    balanced = connect(Balancer(nodes.gateway_ports.values()).endpoint, "sns", key)
    fifo = sns.create_topic(Name="orders.fifo", Attributes={"FifoTopic": "true", "ContentBasedDeduplication": "true"})
    topics = [fifo["TopicArn"], sns.create_topic(Name="orders")["TopicArn"]]
    queues = {"a.fifo": topics[0], "b": topics[0], "c": topics[1], "d": topics[1]}
    for queue, topic in queues.items():
        sqs.create_queue(QueueName=queue, Attributes={"FifoQueue": str(queue.endswith(".fifo"))})
        subscribe(sns, topic, queue, **RAW)
    endpoint = Endpoint()
    get(endpoint.subscribe(sns, topics[1], **RAW))
    published = []

    def publish(more):
        for _ in range(more):
            for topic in topics:
                balanced.publish(TopicArn=topic, Message=f"order {len(published)}", MessageGroupId="g")
            published.append(f"order {len(published)}")

    with ThreadPoolExecutor() as threads:
        for node in (node for _ in nodes.each_level(lambda: publish(1)) for node in NODES):
            before = len(published)
            publishing = threads.submit(publish, MESSAGES // len(NODES))
            wait_until("some are published", lambda before=before: len(published) > before)
            with nodes.killed(node):
                publishing.result()
                wait_until("the endpoint has all", lambda: set(endpoint.bodies()) == set(published))
    for queue in queues:
        assert take(sqs, queue, len(published)) == published, queue
        assert nodes.ask("queue", "info", queue)["sent_total"] == len(published), queue


def test_queues_get_each_message_once_and_in_order_while_nodes_are_killed(nodes, key):
    check_deliveries_while_nodes_are_killed(nodes, key)


def test_queues_get_each_message_once_and_in_order_from_an_old_level(phalanx):
    with sns_cluster(phalanx, first_level=OLD_LEVEL) as nodes:
        check_deliveries_while_nodes_are_killed(nodes, nodes.create_user("owner"))


def test_a_node_that_starts_names_each_outdated_subscription(nodes, sqs, sns):
    sqs.create_queue(QueueName="outdated")
    sns.create_topic(Name="old")
    # A subscription as version 0.1 makes it.
    nodes.ask("binding", "create", "old.topic", "outdated", "--to", "outdated")
    nodes.kill(1)
    nodes.restart(1)
    wait_until("the log names it", lambda: 'topic="old" queue="outdated"' in nodes.log(1).read_text())
