"""Requests, curl and Proton against three nodes with access rules."""

import itertools
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
import requests
from phalanx_harness import OLD_LEVEL, PASSWORD, TIMEOUT_S, Login, SecuredCluster
from proton import Message, float32, int32, ulong
from proton.utils import BlockingConnection

MQSC = """
DEFINE QLOCAL(JOBS)
DEFINE QLOCAL(REPLIES)
DEFINE QALIAS(WORK) TARGET(JOBS)
DEFINE SUB(NEWS) TOPICSTR('news/#') DEST(REPLIES)
"""
HEADERS = {"ibm-mq-rest-csrf-token": "", "Content-Type": "text/plain;charset=utf-8"}
JOBS = "queue/JOBS/message"
REPLIES = "queue/REPLIES/message"


class MqCluster(SecuredCluster):
    def url(self, resource, node=1):
        prefix = "" if resource == "login" else "messaging/qmgr/QM1/"
        return f"http://{self.gateway_addresses[node]}/ibmmq/rest/v3/{prefix}{resource}"

    def call(self, key, method, resource, node=1, headers=None, timeout=TIMEOUT_S, **options):
        with requests.Session() as session:
            session.trust_env = False
            session.headers.update(HEADERS | (headers or {}))
            return session.request(method, self.url(resource, node), auth=key, timeout=timeout, **options)


@pytest.fixture(scope="module")
def nodes(phalanx):
    """Each test leaves the queues empty."""
    amqp = "[gateway.amqp10]\nlisten = '127.0.0.1:{second_port}'\n"
    with MqCluster(phalanx, gateway="ibmmq", gateway_config=amqp) as nodes:
        assert len(nodes.ask("import", "ibm-mq", stdin=MQSC)["created"]) == 4
        yield nodes


@pytest.fixture(scope="module")
def app(nodes):
    return nodes.create_user("app")


@pytest.fixture(scope="module")
def keys(nodes):
    """By user. Each may do what its name says, and `alias` may do everything, but only to `WORK`."""
    actions = ["send", "receive", "browse", "manage"]
    keys = {action: nodes.create_user(action, [("allow", action, "*")]) for action in actions}
    keys["alias"] = nodes.create_user("alias", [("allow", ",".join(actions), "WORK")])
    return keys


def test_imported_queues_share_a_shard(nodes):
    """One transaction must be able to receive from all of them."""
    assert len({nodes.ask("queue", "info", name)["shard"] for name in ("JOBS", "REPLIES")}) == 1


def test_each_operation_needs_its_right(nodes, app, keys):
    for needed, method, resource in [
        ("send", "POST", JOBS),
        ("send", "POST", "queue/WORK/message"),
        ("send", "POST", "topic/news/sport/message"),
        ("browse", "GET", JOBS),
        ("browse", "GET", "queue/JOBS/messagelist"),
        ("receive", "DELETE", JOBS),
        ("receive", "DELETE", "queue/WORK/message"),
    ]:
        assert nodes.call(None, method, resource).status_code == 401
        for user, key in keys.items():
            response = nodes.call(key, method, resource, data="text")
            if user == needed:
                assert response.status_code in (200, 201), (resource, response.text)
            else:
                assert response.json()["error"][0]["reasonCode"] == 2035, (user, resource)
    assert nodes.call(app, "DELETE", REPLIES, params={"wait": 20_000}).text == "text"


def test_a_missing_queue_is_forbidden_without_a_right_on_its_name(nodes, keys):
    assert nodes.call(keys["alias"], "GET", "queue/MISSING/message").status_code == 403


@pytest.mark.usefixtures("keys")
def test_an_import_needs_the_right_to_manage(nodes):
    for user, status in [("send", 1), ("manage", 0)]:
        ran = nodes.run("import", "ibm-mq", stdin="def ql(new)", login=Login(user, PASSWORD))
        assert ran.returncode == status, ran


@pytest.mark.usefixtures("keys")
def test_an_alias_is_shown_by_the_rights_on_its_target(nodes):
    for user, expected in [("send", ["WORK"]), ("alias", [])]:
        login = Login(user, PASSWORD)
        assert nodes.run("object", "delete", "ibmmq.alias", "WORK", "--yes", login=login).returncode == 1
        assert [one["name"] for one in nodes.ask("object", "list", "ibmmq.alias", login=login)] == expected


def test_a_cookie_ends_with_its_logout_or_its_password(nodes):
    nodes.create_user("ann", [("allow", "receive", "*")])

    def log_in(password):
        return nodes.call(None, "POST", "login", json={"username": "ann", "password": password})

    def status(cookies, **params):
        return nodes.call(None, "DELETE", JOBS, node=2, cookies=cookies, params=params).status_code

    assert log_in("wrong").status_code == 401
    first, second = log_in(PASSWORD).cookies, log_in(PASSWORD).cookies
    assert nodes.call(None, "DELETE", "login", node=3, cookies=first).status_code == 204
    assert (status(first), status(second)) == (401, 204)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(status, second, wait=20_000)
        nodes.set_password("ann", PASSWORD[::-1])
        assert (waiting.result(), status(second)) == (401, 401)


def test_a_client_that_gave_up_takes_nothing(nodes, app, curl):
    with suppress(requests.Timeout):
        nodes.call(app, "DELETE", JOBS, params={"wait": 20_000}, timeout=0.2)
    command = [curl, "-fsS", "--noproxy", "*", "-u", ":".join(app), "-H", "ibm-mq-rest-csrf-token;"]
    command += ["-H", "Content-Type: text/plain", "-d", "größe", nodes.url(JOBS, 2)]
    subprocess.run(command, check=True)
    assert nodes.call(app, "DELETE", JOBS, params={"wait": 20_000}).text == "größe"


def test_requests_and_replies_cross_to_amqp_and_back(nodes, app):
    address = f"127.0.0.1:{nodes.second_ports[2]}"
    login = {"user": app.name, "password": app.secret, "allowed_mechs": "PLAIN"}
    properties = {"count": int32(3), "note": 'a "b",\nc', "share": float32(0.5), "urgent": True}
    with closing(BlockingConnection(address, TIMEOUT_S, **login)) as connection:
        sender = connection.create_sender("WORK")
        receiver = connection.create_receiver("REPLIES")
        for request_id in ["ID:4f2a-11:1:1-1", "plain", uuid.uuid4(), ulong(7)]:
            sender.send(Message("ask", id=request_id, reply_to="REPLIES", properties=properties))
            shown_id = nodes.call(app, "GET", JOBS).headers["ibm-mq-md-messageId"]
            got = nodes.call(app, "DELETE", JOBS, params={"messageId": shown_id}).headers
            assert got["ibm-mq-md-replyTo"] == "REPLIES@QM1"
            headers = {
                "ibm-mq-md-correlationId": shown_id,
                "ibm-mq-md-replyTo": "JOBS@QM1",
                "ibm-mq-usr": got["ibm-mq-usr"],
            }
            put = nodes.call(app, "POST", REPLIES, headers=headers, data="answer")
            reply = receiver.receive()
            receiver.accept()
            assert (reply.body, reply.correlation_id, reply.reply_to) == ("answer", request_id, "JOBS")
            assert repr(sorted(reply.properties.items())) == repr(sorted(properties.items()))
            sender.send(Message("thanks", correlation_id=reply.id))
            selector = {"correlationId": put.headers["ibm-mq-md-messageId"]}
            assert nodes.call(app, "DELETE", JOBS, params=selector).text == "thanks"


def check_a_killed_leader(nodes, app):
    numbers = itertools.count()

    def exchange(node, count, victim=None):
        """Gets wait for so many puts. Half way, the `victim` is killed."""
        bodies = [str(next(numbers)) for _ in range(count)]
        wait = {"wait": 20_000}
        with ThreadPoolExecutor(1) as pool:
            gets = [pool.submit(nodes.call, app, "DELETE", JOBS, node, params=wait) for _ in bodies]
            for done, body in enumerate(bodies, 1):
                assert nodes.call(app, "POST", JOBS, node, data=body).status_code == 201
                if victim and done == count // 2:
                    nodes.kill(victim)
            assert [get.result().text for get in gets] == bodies

    for _ in nodes.each_level(lambda: exchange(node=1, count=1)):
        leader = nodes.leader("JOBS")
        node = leader % 3 + 1
        exchange(node, 20, victim=leader)
        assert nodes.call(app, "DELETE", JOBS, node).status_code == 204
        nodes.restart(leader)


def test_a_killed_leader_loses_and_repeats_nothing(nodes, app):
    check_a_killed_leader(nodes, app)


def test_a_killed_leader_loses_and_repeats_nothing_from_an_old_level(phalanx):
    with MqCluster(phalanx, gateway="ibmmq", first_level=OLD_LEVEL) as nodes:
        nodes.ask("import", "ibm-mq", stdin=MQSC)
        check_a_killed_leader(nodes, nodes.create_user("app"))
