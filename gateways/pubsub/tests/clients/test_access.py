"""Logs unmodified clients in over TLS, and tries the access rule of each call."""

import contextlib
import functools
import inspect
import select
import socket
import sys
from pathlib import Path

import grpc
import pytest
from google import pubsub_v1 as api
from google.api_core import exceptions
from google.auth.transport.requests import AuthorizedSession
from google.oauth2 import service_account
from phalanx_harness import Program, wait_until
from sdk import PROJECT, Clients, subscription_path, topic_path
from secured import ProviderCluster

HERE = Path(__file__).resolve().parent
EVERYTHING = "send,receive,browse,manage,observe"
TOPIC = topic_path("orders")
SUBSCRIPTION = subscription_path("billing")
SNAPSHOT = f"{PROJECT}/snapshots/before"
SCHEMA = f"{PROJECT}/schemas/order"
AVRO = {"type_": "AVRO", "definition": '{"type": "record", "name": "Order", "fields": []}'}
LABELS = {"update_mask": {"paths": ["labels"]}}
#: Stands for any rule in the namespace.
ANY_RULE = "observe unrelated"
#: `manage orders` would do in their place.
SUBSCRIBE = "receive orders, browse orders"
#: The name in the client certificate of `ProviderCluster`.
CERTIFIED = "cert:phalanx:client:billing"


@pytest.fixture
def nodes(phalanx):
    """Each test has its own, because quotas and lists are about the whole namespace."""
    with ProviderCluster(phalanx) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def nothing_goes_to_google(nodes, monkeypatch):
    """Whatever a client would send to Google goes to this proxy, which passes nothing on."""
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        for variable in ["https_proxy", "http_proxy", "HTTPS_PROXY", "HTTP_PROXY"]:
            monkeypatch.setenv(variable, f"http://127.0.0.1:{proxy.getsockname()[1]}")
        for variable in ["no_proxy", "NO_PROXY"]:
            monkeypatch.setenv(variable, "localhost,127.0.0.1")
        yield
        assert not select.select([proxy], [], [], 0)[0], proxy.accept()[0].recv(100)


def topic_calls():
    """Each call with its request, and the rules that it needs. The response is sent back."""
    yield "create_topic", {"name": TOPIC}, "manage orders"
    yield "create_topic", {"name": topic_path("dead")}, "manage dead"
    yield "update_topic", {"topic": {"name": TOPIC}} | LABELS, "manage orders"
    for name in ["get_topic", "list_topic_subscriptions", "list_topic_snapshots"]:
        yield name, {"topic": TOPIC}, "observe orders"
    yield from subscription_calls()
    yield "delete_topic", {"topic": TOPIC}, "manage orders"


def subscription_calls():
    named = {"subscription": SUBSCRIPTION}
    yield "create_subscription", {"name": SUBSCRIPTION, "topic": TOPIC}, f"manage /billing, {SUBSCRIBE}"
    yield "get_subscription", named, "observe /billing"
    yield "update_subscription", {"subscription": {"name": SUBSCRIPTION}} | LABELS, "manage /billing"
    yield "modify_push_config", named | {"push_config": {}}, "manage /billing"
    yield "publish", {"topic": TOPIC, "messages": [{"data": b"m"}] * 2}, "send orders"
    pulled = yield "pull", named | {"max_messages": 1}, "receive /billing"
    acked = named | {"ack_ids": [pulled.received_messages[0].ack_id]}
    yield "modify_ack_deadline", acked | {"ack_deadline_seconds": 1}, "receive /billing"
    yield "acknowledge", acked, "receive /billing"
    yield "streaming_pull", named | {"stream_ack_deadline_seconds": 10}, "receive /billing"
    yield "seek", named | {"time": {"seconds": 1}}, "manage /billing"

    rules = f"manage /snapshot:before, {SUBSCRIBE}, browse /billing"
    yield "create_snapshot", named | {"name": SNAPSHOT}, rules
    yield "get_snapshot", {"snapshot": SNAPSHOT}, "observe /snapshot:before"
    yield "update_snapshot", {"snapshot": {"name": SNAPSHOT}} | LABELS, "manage /snapshot:before"
    yield "seek", named | {"snapshot": SNAPSHOT}, "manage /billing, browse /snapshot:before"
    for resource, name in [(TOPIC, "orders"), (SUBSCRIPTION, "/billing"), (SNAPSHOT, "/snapshot:before")]:
        yield "set_iam_policy", {"resource": resource, "policy": {}}, f"manage {name}"
        yield "get_iam_policy", {"resource": resource}, f"observe {name}"
    asked = {"resource": TOPIC, "permissions": ["pubsub.topics.publish"]}
    assert not (yield "test_iam_permissions", asked, "").permissions
    for name in ["list_topics", "list_subscriptions", "list_snapshots"]:
        assert not list((yield name, {"project": PROJECT}, ANY_RULE)), f"{name} shows what is not observed"
    yield "delete_snapshot", {"snapshot": SNAPSHOT}, "manage /snapshot:before"

    policy = {"name": SUBSCRIPTION, "dead_letter_policy": {"dead_letter_topic": topic_path("dead")}}
    update = {"subscription": policy, "update_mask": {"paths": ["dead_letter_policy"]}}
    yield "update_subscription", update, "manage /billing, send dead"
    yield "detach_subscription", named, "manage orders"
    yield "delete_subscription", named, "manage /billing"


def schema_calls():
    parent = {"parent": PROJECT}
    named = {"name": SCHEMA}
    first = yield "create_schema", parent | {"schema": AVRO, "schema_id": "order"}, "manage order"
    yield "commit_schema", named | {"schema": AVRO}, "manage order"
    yield "rollback_schema", named | {"revision_id": first.revision_id}, "manage order"
    yield "get_schema", named, ANY_RULE
    yield "list_schemas", parent, ANY_RULE
    yield "list_schema_revisions", named, ANY_RULE
    yield "validate_schema", parent | {"schema": AVRO}, ANY_RULE
    yield "validate_message", parent | named | {"message": b"{}", "encoding": "JSON"}, ANY_RULE
    yield "delete_schema_revision", {"name": f"{SCHEMA}@{first.revision_id}"}, "manage order"
    yield "delete_schema", named, "manage order"


@functools.cache
def subject_with(nodes, rules):
    subject = "only." + rules.replace(", ", ".").replace(" ", "-")
    for rule in (rules or ANY_RULE).split(", "):
        nodes.ask("access", "allow", f"token:{subject}", *rule.split())
    return subject


@functools.cache
def subject_without(nodes, rule):
    """It may do everything else."""
    action, name = rule.split()
    subject = f"without.{action}-{name}"
    namespace = "other" if rule == ANY_RULE else "default"
    nodes.ask("access", "allow", f"token:{subject}", EVERYTHING, "*", "--namespace", namespace)
    nodes.ask("access", "deny", f"token:{subject}", EVERYTHING if action == "observe" else action, name)
    if rule in SUBSCRIBE.split(", "):
        nodes.ask("access", "deny", f"token:{subject}", "manage", name)
    return subject


def connect(nodes, **certificate):
    credentials = grpc.ssl_channel_credentials(nodes.authority.read_bytes(), **certificate)
    channel = grpc.secure_channel(nodes.endpoint, credentials)
    kinds = [api.PublisherClient, api.SubscriberClient, api.SchemaServiceClient]
    return Clients(*(kind(transport=kind.get_transport_class("grpc")(channel=channel)) for kind in kinds))


def invoke(method, request, token=None):
    metadata = [("authorization", f"Bearer {token}")] if token else []
    if method.__name__ == "streaming_pull":
        return list(method(iter([api.StreamingPullRequest(request)]), metadata=metadata))
    return method(request, metadata=metadata)


@contextlib.contextmanager
def refused(error, what):
    with contextlib.suppress(error):
        yield
        raise AssertionError(f"not refused: {what}")


def check_call(nodes, method, request, rules):
    """Each rule is needed, and together they are enough."""
    with refused(exceptions.Unauthenticated, method.__name__):
        invoke(method, request)
    for rule in filter(None, rules.split(", ")):
        subject = subject_without(nodes, rule)
        with audited(nodes, subject), refused(exceptions.PermissionDenied, (method.__name__, subject)):
            invoke(method, request, nodes.token(subject))
    subject = subject_with(nodes, rules)
    with audited(nodes, subject) if "manage" in rules else contextlib.nullcontext():
        return invoke(method, request, nodes.token(subject))


@contextlib.contextmanager
def audited(nodes, subject):
    before = nodes.audit_lines(f"token:{subject}")
    yield
    wait_until(f"the audit log names {subject}", lambda: nodes.audit_lines(f"token:{subject}") != before)


def test_each_call_needs_a_login_and_its_rules_and_changes_and_denials_are_audited(nodes):
    methods = {
        name: method
        for client in connect(nodes)
        for name, method in inspect.getmembers(client, inspect.ismethod)
        if "retry" in inspect.signature(method).parameters
    }
    untried = set(methods)
    for calls in [topic_calls(), schema_calls()]:
        response = None
        with contextlib.suppress(StopIteration):
            while True:
                name, request, rules = calls.send(response)
                response = check_call(nodes, methods[name], request, rules)
                untried.discard(name)
    assert not untried, untried


def test_who_may_subscribe_has_no_power_over_the_topic_or_other_subscribers(nodes):
    publisher, subscriber, _ = connect(nodes)
    owner = nodes.token(subject_with(nodes, "manage orders, manage /billing"))
    team = nodes.token(subject_with(nodes, f"manage /team, {SUBSCRIBE}"))
    invoke(publisher.create_topic, {"name": TOPIC}, owner)
    invoke(subscriber.create_subscription, {"name": SUBSCRIPTION, "topic": TOPIC}, owner)
    invoke(subscriber.create_subscription, {"name": subscription_path("team"), "topic": TOPIC}, team)
    with refused(exceptions.PermissionDenied, "detaching another"):
        invoke(publisher.detach_subscription, {"subscription": SUBSCRIPTION}, team)
    with refused(exceptions.PermissionDenied, "deleting the topic"):
        invoke(publisher.delete_topic, {"topic": TOPIC}, team)
    asked = [f"pubsub.topics.{verb}" for verb in ["attachSubscription", "detachSubscription", "delete"]]
    for token, granted in [(team, asked[:1]), (owner, asked)]:
        answer = invoke(publisher.test_iam_permissions, {"resource": TOPIC, "permissions": asked}, token)
        assert list(answer.permissions) == granted


def connect_by_certificate(nodes):
    nodes.ask("access", "allow", CERTIFIED, EVERYTHING, "*")
    key, chain = ((nodes.directory / f"billing.{kind}").read_bytes() for kind in ["key", "pem"])
    return connect(nodes, private_key=key, certificate_chain=chain)


def test_a_certificate_proves_a_name_whose_quota_holds_like_that_of_the_namespace(nodes):
    clients = connect_by_certificate(nodes)
    clients.create("limited", ack_deadline_seconds=600)
    clients.publish("limited", b"1", b"2", b"3")
    nodes.ask("access", "limit", CERTIFIED, "--unacked", "2")
    request = {"subscription": subscription_path("limited"), "max_messages": 9}
    assert len(clients.subscriber.pull(request).received_messages) == 2
    nodes.ask("access", "limit", "namespace:default", "--queues", "1")
    with refused(exceptions.ResourceExhausted, "a topic beyond the quota"):
        clients.create("further")


def test_a_key_file_logs_in_until_it_is_revoked_which_ends_its_streams(node_packages, nodes, monkeypatch):
    clients = connect_by_certificate(nodes)
    for name in ["python", "node"]:
        clients.create(name, ack_deadline_seconds=600)
    key = nodes.create_user("shop")
    file = nodes.key_file("shop")
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
    for variable in ["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "REQUESTS_CA_BUNDLE"]:
        monkeypatch.setenv(variable, str(nodes.authority))

    over_rest = api.PublisherClient(transport="rest", client_options={"api_endpoint": nodes.endpoint})
    topic = over_rest.get_topic(topic=topic_path("python")).name
    # As Terraform and the discovery clients do, this session gets its token from the file's `token_uri`.
    session = AuthorizedSession(service_account.Credentials.from_service_account_file(file, scopes=["any"]))
    assert session.get(f"https://{nodes.endpoint}/v1/{topic}").json()["name"] == topic

    with (
        Program("python", [sys.executable, HERE / "with_key_file.py", nodes.endpoint], HERE) as python,
        Program("node", ["node", HERE / "with_key_file.js", nodes.endpoint], HERE) as node,
    ):
        for program in [python, node]:
            program.wait_for("received", 1)
            assert program.numbers("received")[0] == 7
        nodes.ask("access", "revoke-keys", "user:shop")
        node.wait_for("failed", 1)
        python.wait_for_success()
    with refused(exceptions.Unauthorized, "a revoked key"):
        over_rest.get_topic(topic=topic)
    assert nodes.has_failed_login(f"key:{key.name}")
