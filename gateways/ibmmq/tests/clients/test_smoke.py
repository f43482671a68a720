"""One message through one node, with Requests."""

import requests
from phalanx_harness import TIMEOUT_S, Cluster


def test_a_put_message_is_got_once(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="ibmmq") as node, requests.Session() as session:
        node.ask("import", "ibm-mq", stdin="DEFINE QLOCAL(JOBS)")
        url = f"http://{node.gateway_addresses[1]}/ibmmq/rest/v3/messaging/qmgr/QM1/queue/JOBS/message"
        session.trust_env = False
        session.headers.update({"ibm-mq-rest-csrf-token": "", "Content-Type": "text/plain;charset=utf-8"})
        assert session.post(url, data="hello", timeout=TIMEOUT_S).status_code == 201
        assert session.delete(url, params={"wait": 20_000}, timeout=TIMEOUT_S).text == "hello"
        assert session.delete(url, timeout=TIMEOUT_S).status_code == 204
