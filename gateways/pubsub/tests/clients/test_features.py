"""Makes every call over gRPC and REST, and checks what breaks clients silently.

One node changes a resource, and another one uses it at once.
"""

import contextlib
from queue import SimpleQueue

import pytest
from google.api_core import exceptions
from google.cloud import pubsub_v1
from google.pubsub_v1 import StreamingPullRequest
from phalanx_harness import TIMEOUT_S, Cluster, wait_until
from sdk import PROJECT, connect, subscription_path, topic_path

MIB = 1024 * 1024
#: The longest deadline, which no run reaches.
NEVER_S = 600
#: The deadline that clients give their streams.
STREAM_S = 60
LABELS = {"team": "billing"}


@pytest.fixture(scope="module")
def nodes(phalanx):
    with Cluster(phalanx, gateway="pubsub", wal="") as cluster:
        yield cluster


@pytest.fixture(params=["grpc", "rest"])
def transport(request):
    return request.param


@pytest.fixture
def one(nodes, transport):
    return connect(nodes.gateway_addresses[1], transport)


@pytest.fixture
def other(nodes, transport):
    return connect(nodes.gateway_addresses[2], transport)


@pytest.fixture
def name(request, transport):
    """A name for resources that no other test uses."""
    return f"{request.function.__name__}.{transport}"


@pytest.fixture
def clients(nodes):
    return connect(nodes.gateway_addresses[1])


def bodies(received):
    return [each.message.data for each in received]


def test_topics_and_subscriptions_work_from_creation_to_deletion(one, other, name):
    created = one.create(name, ack_deadline_seconds=NEVER_S)
    topic = created.topic
    named = {"subscription": created.name}
    with pytest.raises(exceptions.Conflict):
        other.publisher.create_topic(name=topic)
    assert other.subscriber.get_subscription(named) == created
    assert list(other.publisher.list_topic_subscriptions(topic=topic)) == [created.name]

    mask = {"paths": ["labels"]}
    updated = one.publisher.update_topic(topic={"name": topic, "labels": LABELS}, update_mask=mask)
    assert other.publisher.get_topic(topic=topic).labels == LABELS
    assert updated in other.publisher.list_topics({"project": PROJECT, "page_size": 1})
    created.labels = LABELS
    one.subscriber.update_subscription(subscription=created, update_mask=mask)
    one.subscriber.modify_push_config(named | {"push_config": {}})
    assert created in other.subscriber.list_subscriptions({"project": PROJECT, "page_size": 1})

    body = bytes(range(256))
    fields = {"attributes": {"größe": "", "phalanx-origin": "東京"}, "ordering_key": "key"}
    [message_id] = one.publish(name, body, **fields)
    [first] = other.pull(name, 1)
    fields |= {"data": body, "message_id": message_id, "publish_time": first.message.publish_time}
    assert first.message == pubsub_v1.types.PubsubMessage(fields)
    one.subscriber.modify_ack_deadline(named | {"ack_ids": [first.ack_id], "ack_deadline_seconds": 0})

    one.publisher.delete_topic(topic=topic)
    with pytest.raises(exceptions.NotFound):
        other.publisher.get_topic(topic=topic)
    assert other.subscriber.get_subscription(named).topic == "_deleted-topic_"
    assert other.pull(name, 1)[0].message == first.message
    one.subscriber.delete_subscription(named)
    with pytest.raises(exceptions.NotFound):
        other.subscriber.get_subscription(named)


def test_a_snapshot_restores_messages_and_detaching_ends_pulls(one, other, name):
    subscription = one.create(name, ack_deadline_seconds=NEVER_S).name
    snapshot = f"{PROJECT}/snapshots/{name}"
    one.publish(name, b"1", b"2", b"3")
    received = other.pull(name, 3)
    one.acknowledge(name, received[1:2])
    other.subscriber.create_snapshot(name=snapshot, subscription=subscription)
    one.acknowledge(name, received)
    one.subscriber.seek({"subscription": subscription, "snapshot": snapshot})
    assert bodies(other.pull(name, 2)) == [b"1", b"3"]

    change = {"snapshot": {"name": snapshot, "labels": LABELS}, "update_mask": {"paths": ["labels"]}}
    updated = one.subscriber.update_snapshot(change)
    assert other.subscriber.get_snapshot(snapshot=snapshot).labels == LABELS
    assert list(other.subscriber.list_snapshots(project=PROJECT)) == [updated]
    assert list(other.publisher.list_topic_snapshots(topic=topic_path(name))) == [snapshot]
    one.subscriber.delete_snapshot(snapshot=snapshot)
    assert not list(other.subscriber.list_snapshots(project=PROJECT))

    one.publisher.detach_subscription({"subscription": subscription})
    assert other.subscriber.get_subscription(subscription=subscription).detached
    with pytest.raises(exceptions.BadRequest):
        one.pull(name, 1)


def test_a_policy_reads_back_and_a_stale_one_is_rejected(one, other, name):
    named = {"resource": one.create(name).topic}
    policy = one.publisher.get_iam_policy(named)
    policy.bindings.add(role="roles/pubsub.viewer", members=["domain:example.org"])
    one.publisher.set_iam_policy(named | {"policy": policy})
    assert other.publisher.get_iam_policy(named).bindings == policy.bindings
    with pytest.raises(exceptions.Conflict):
        other.publisher.set_iam_policy(named | {"policy": policy})
    asked = ["pubsub.topics.publish"]
    assert other.publisher.test_iam_permissions(named | {"permissions": asked}).permissions == asked


def test_a_schema_validates_messages_and_keeps_its_revisions(one, other, name):
    path = f"{PROJECT}/schemas/{name}"
    schema = {"type_": "PROTOCOL_BUFFER", "definition": 'syntax = "proto3"; message Order { int32 id = 1; }'}
    one.schemas.validate_schema(parent=PROJECT, schema=schema)
    first = one.schemas.create_schema(parent=PROJECT, schema=schema, schema_id=name)
    assert other.schemas.get_schema(name=path) == first
    message = {"parent": PROJECT, "name": path, "encoding": "JSON"}
    other.schemas.validate_message(message | {"message": b'{"id": 7}'})
    with pytest.raises(exceptions.BadRequest):
        other.schemas.validate_message(message | {"message": b'{"id": "seven"}'})
    second = one.schemas.commit_schema(name=path, schema=schema)
    third = other.schemas.rollback_schema(name=path, revision_id=first.revision_id)
    one.schemas.delete_schema_revision(name=f"{path}@{second.revision_id}")
    revisions = other.schemas.list_schema_revisions(name=path)
    assert [each.revision_id for each in revisions] == [third.revision_id, first.revision_id]
    one.schemas.delete_schema(name=path)
    assert not list(other.schemas.list_schemas(parent=PROJECT))


@contextlib.contextmanager
def open_stream(clients, name):
    """Gives a function that sends a request, and the responses. It begins as the clients that ping do."""
    requests = SimpleQueue()

    def send(**fields):
        requests.put(StreamingPullRequest(fields))

    send(subscription=subscription_path(name), stream_ack_deadline_seconds=STREAM_S, protocol_version=1)
    send()
    try:
        yield send, clients.subscriber.streaming_pull(iter(requests.get, None), timeout=TIMEOUT_S)
    finally:
        requests.put(None)


def test_responses_fit_the_default_limit(nodes, clients, monkeypatch):
    """A client with `PUBSUB_EMULATOR_HOST` drops a response above 4 MiB, and its subscriber says nothing."""
    clients.create("large", ack_deadline_seconds=NEVER_S)
    clients.subscriber.create_subscription(name=subscription_path("streamed"), topic=topic_path("large"))
    message_ids = clients.publish("large", bytes(2 * MIB), bytes(3 * MIB), bytes(2 * MIB))
    attributes = {f"key-{number}": "v" * 1000 for number in range(50)}
    message_ids += clients.publish("large", *[b""] * 100, attributes=attributes)
    assert [each.message.message_id for each in clients.pull("large", len(message_ids))] == message_ids

    monkeypatch.setenv("PUBSUB_EMULATOR_HOST", nodes.gateway_addresses[2])
    received = SimpleQueue()
    stream = pubsub_v1.SubscriberClient().subscribe(subscription_path("streamed"), received.put)
    missing = set(message_ids)
    while missing:
        missing.discard(received.get(timeout=TIMEOUT_S).message_id)
    stream.cancel()
    stream.result()


def test_pings_are_answered_and_each_frame_has_the_properties(clients):
    """Java and Go end a stream that answers no ping. A frame without the properties switches them off."""
    clients.create("pinged", enable_message_ordering=True, enable_exactly_once_delivery=True)
    with open_stream(clients, "pinged") as (send, responses):

        def next_frame():
            frame = next(responses)
            assert frame.subscription_properties.exactly_once_delivery_enabled, frame
            assert frame.subscription_properties.message_ordering_enabled, frame
            return frame

        clients.publish("pinged", b"1")
        while not (received := next_frame().received_messages):
            pass
        send(ack_ids=[received[0].ack_id])
        while not next_frame().acknowledge_confirmation.ack_ids:
            pass
        # Python's ping repeats the deadline.
        for ping in [{}, {"stream_ack_deadline_seconds": STREAM_S}] * 10:
            send(**ping)
            assert not next_frame().received_messages


def test_receipts_write_no_log_entry(nodes, clients):
    """Clients extend each message as it arrives, which would double the log."""
    subscription = clients.create("receipts").name

    def entries():
        return nodes.metric_sum("phalanx_commit_seconds_count")

    def writes_nothing(responses):
        clients.publish("receipts", b"1")
        ack_id = next(each.ack_id for frame in responses for each in frame.received_messages)
        before = entries()
        receipt = {"subscription": subscription, "ack_ids": [ack_id], "ack_deadline_seconds": 10}
        clients.subscriber.modify_ack_deadline(receipt)
        return entries() == before

    # Nodes also write by themselves, and a late extension is no receipt.
    with open_stream(clients, "receipts") as (_, responses):
        wait_until("a receipt writes nothing", lambda: writes_nothing(responses))
