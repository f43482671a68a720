"""Pushes from three nodes under access rules, and kills one with a request open."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
import pytest
from google import pubsub_v1 as api
from google.api_core import exceptions
from google.auth.transport.requests import Request
from google.oauth2 import id_token
from phalanx_harness import TIMEOUT_S, wait_until
from sdk import Clients, subscription_path, topic_path
from secured import ProviderCluster

ISSUER = "https://pubsub.shop.test"
ACCOUNT = "push@shop.test"
CONFIG = f"""
public_url = '{ISSUER}'
push_hosts = '127.0.0.1'
push_accounts = '{ACCOUNT}=token:deploy'
"""
KEYS = [f"key-{number}" for number in range(6)]
NUMBERS = list(range(20))
CONSUMERS = "phalanx_pubsub_push_subscriptions"


class Endpoint(ThreadingHTTPServer):
    """Fails the first request for some messages, and holds those for the number 10 until `resume` is set."""

    request_queue_size = 64

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/hook"
        self.requested = {key: [] for key in KEYS}
        self.tokens = set()
        self.status = 204
        self.resume = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A node was killed."""

    def have_reached(self, number):
        return [number in numbers for numbers in self.requested.values()]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["content-length"])))["message"]
        self.server.tokens.add(self.headers["authorization"].removeprefix("Bearer "))
        number = int(base64.b64decode(message["data"]))
        numbers = self.server.requested[message["orderingKey"]]
        numbers.append(number)
        if number == 10:
            self.server.resume.wait(TIMEOUT_S)
        self.send_response_only(503 if number == 15 and numbers.count(number) == 1 else self.server.status)
        self.end_headers()


def connect_as(nodes, subject, actions):
    nodes.ask("access", "allow", f"token:{subject}", actions, "*")
    credentials = grpc.composite_channel_credentials(
        grpc.ssl_channel_credentials(nodes.authority.read_bytes()),
        grpc.access_token_call_credentials(nodes.token(subject)),
    )
    channel = grpc.secure_channel(nodes.endpoint, credentials)
    kinds = [api.PublisherClient, api.SubscriberClient, api.SchemaServiceClient]
    return Clients(*(kind(transport=kind.get_transport_class("grpc")(channel=channel)) for kind in kinds))


@pytest.fixture
def nodes(phalanx):
    """Each test has its own, because the metrics count all subscriptions of a node."""
    with ProviderCluster(phalanx, gateway_config=CONFIG) as cluster:
        yield cluster


@pytest.fixture
def endpoint():
    with Endpoint() as server:
        yield server
        server.resume.set()
        server.shutdown()


@pytest.fixture
def config(endpoint):
    return {"push_endpoint": endpoint.url, "oidc_token": {"service_account_email": ACCOUNT}}


@pytest.fixture
def deployer(nodes, config):
    """The clients of the caller who has created the push subscription `mail`."""
    clients = connect_as(nodes, "deploy", "send,receive,manage")
    clients.create("mail", push_config=config, enable_message_ordering=True, ack_deadline_seconds=600)
    # Only to shorten the test.
    nodes.ask("subscription", "update", "", "mail", "--reconnect-grace", "1s")
    return clients


def publish_until_a_request_is_open(deployer, endpoint):
    for key in KEYS:
        deployer.publish("mail", *(b"%d" % number for number in NUMBERS), ordering_key=key)
    wait_until("a request is open", lambda: any(endpoint.have_reached(10)))


def test_pushing_needs_the_right_to_receive_and_tokens_need_the_operators_entry(nodes, deployer, config):
    request = {"name": subscription_path("other"), "topic": topic_path("mail"), "push_config": config}
    for actions, reason in [("manage", "`receive`"), ("manage,receive", "push_accounts")]:
        with pytest.raises(exceptions.PermissionDenied) as denial:
            connect_as(nodes, "other", actions).subscriber.create_subscription(request)
        assert reason in denial.value.message


def test_google_auth_verifies_tokens_by_key_set_and_by_certificate(nodes, deployer, endpoint, monkeypatch):
    for variable in ["REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"]:
        monkeypatch.setenv(variable, str(nodes.authority))
    publish_until_a_request_is_open(deployer, endpoint)
    base = f"https://{nodes.endpoint}"
    discovery = json.loads(Request()(f"{base}/.well-known/openid-configuration").data)
    for url in [discovery["jwks_uri"].replace(ISSUER, base), f"{base}/.well-known/certs.json"]:
        for token in list(endpoint.tokens):
            claims = id_token.verify_token(token, Request(), audience=endpoint.url, certs_url=url)
            assert {"iss": ISSUER, "email": ACCOUNT, "email_verified": True}.items() <= claims.items()


def test_a_killed_node_loses_nothing_and_keys_keep_their_order(nodes, deployer, endpoint):
    publish_until_a_request_is_open(deployer, endpoint)
    busiest = max(nodes.nodes, key=lambda node: nodes.metric(node, "phalanx_pubsub_push_bytes"))
    with nodes.killed(busiest):
        endpoint.resume.set()
        wait_until("the others have pushed everything", lambda: all(endpoint.have_reached(NUMBERS[-1])))
    for key, numbers in endpoint.requested.items():
        assert numbers == sorted(numbers) and set(numbers) == set(NUMBERS), f"{key}: {numbers}"
        assert numbers.count(15) > 1, f"{key} had no retry"
    wait_until("the restarted node pushes again", lambda: nodes.metric_sum(CONSUMERS) == len(nodes.nodes))


def test_pushing_outlives_the_author_of_its_config(nodes, deployer, endpoint):
    successor = connect_as(nodes, "successor", "send,receive,manage")
    assert "goes on delivering" not in nodes.run("access", "list").stderr
    deleted = nodes.run("access", "delete", "token:deploy")
    assert deleted.returncode == 0 and "goes on delivering, although token:deploy" in deleted.stderr, deleted.stderr
    publish_until_a_request_is_open(successor, endpoint)
    endpoint.resume.set()
    wait_until("everything is pushed", lambda: all(endpoint.have_reached(NUMBERS[-1])))
    path = subscription_path("mail")
    assert successor.subscriber.get_subscription(subscription=path).state.name == "ACTIVE"
    successor.subscriber.modify_push_config(request={"subscription": path, "push_config": {}})
    wait_until("no node pushes", lambda: nodes.metric_sum(CONSUMERS) == 0)


def test_the_preview_names_an_earlier_config_whose_author_has_left(nodes, deployer, endpoint):
    def previewed() -> list[tuple[str, bool]]:
        return [(one["object"], one["dormant"]) for one in nodes.ask("cluster", "upgrade", "--dry-run")["objects"]]

    nodes.ask("access", "delete", "token:deploy")
    assert previewed() == []
    kind = "~gateway.secret.pubsub.push"
    (record,) = nodes.ask("record", "list", kind)
    earlier = json.loads(record["value"])
    del earlier["outlives_caller"]
    nodes.ask("record", "put", kind, record["key"], json.dumps(earlier))
    assert previewed() == [("subscription mail", True)]
    request = {"subscription": subscription_path("mail"), "push_config": {"push_endpoint": endpoint.url}}
    connect_as(nodes, "successor", "receive,manage").subscriber.modify_push_config(request=request)
    assert previewed() == []


def test_a_subscription_says_that_its_endpoint_fails_until_it_recovers(nodes, deployer, endpoint):
    def state():
        return deployer.subscriber.get_subscription(subscription=subscription_path("mail")).state.name

    endpoint.status = 500
    deployer.publish("mail", b"1", ordering_key=KEYS[0])
    wait_until("the state shows the failure", lambda: state() == "RESOURCE_ERROR")
    wait_until("the check has the reason", lambda: "cannot push" in nodes.run("check", "queues").stdout)
    assert "token:deploy" in nodes.run("object", "info", "pubsub.subscription", "mail").stdout
    endpoint.status = 204
    wait_until("it has recovered", lambda: state() == "ACTIVE")
