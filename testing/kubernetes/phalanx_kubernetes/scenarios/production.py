"""The production values and the production overlay: TLS, access rules and all gateways."""

from __future__ import annotations

import json
import re
import secrets
import shutil

from phalanx_harness import PASSWORD, Login

from .. import gateways
from ..cluster.layout import machine_address
from ..commands import WAIT_S_MAX, expect_refusal, output, poll
from ..installation import REQUESTS, Installation
from ..placement import wait_for_nodes
from ..traffic import Traffic
from . import restarts

#: As OpenShift chooses them.
ARBITRARY_USER = {"runAsUser": 1000680000, "fsGroup": 1000680000}


def values(site: Installation) -> str:
    return f"--values={site.deploy}/helm/values-production.yaml"


def create_secrets(site: Installation) -> None:
    folder = site.ca.parent
    if not folder.exists():
        machines = map(machine_address, range(1, len(site.api.items("nodes")) + 1))
        hosts = ",".join(["phalanx", site.host, f"*.phalanx-headless.{site.name}.svc", *machines])
        output(site.plan.binary, "cert", "ca", "--dir", folder)
        output(site.plan.binary, "cert", "node", "phalanx", "--hosts", hosts, "--dir", folder)
    files = {"ca.crt": "ca.pem", "tls.crt": "phalanx.pem", "tls.key": "phalanx.key"}
    site.create_secret("phalanx-tls", {key: (folder / name).read_text() for key, name in files.items()})
    # With the line break that the manual's commands leave.
    site.create_secret("phalanx-access", {"password": f"{PASSWORD}\n", "key-secret": secrets.token_hex()})
    site.create_secret("phalanx-users", {"keda": PASSWORD, "worker": PASSWORD})


def check_kafka_from_outside(site: Installation, traffic: Traffic) -> None:
    """The client runs in no pod, and cannot resolve the cluster's names."""
    brokers = [f"{pod['status']['hostIP']}:3109{node}" for node, pod in site.node_pods().items()]
    variables = [f"{key}={value}" for key, value in traffic.variables().items()]
    advertised = output("env", *variables, *traffic.command(brokers[0], "kafka_round_trip")).split()
    assert sorted(advertised) == sorted(brokers), f"the brokers are {advertised}"


def check_keda(site: Installation) -> None:
    """Asks what KEDA's RabbitMQ scaler asks, and starts the example's worker in its place."""

    def backlog() -> int:
        login = gateways.basic(Login("keda", PASSWORD))
        status, body = gateways.get(site, 15671, "/api/queues/%2F/orders", login)
        assert status == 200, f"KEDA gets {status}: {body}"
        return int(json.loads(body)["messages"])

    site.phalanx("send", "orders", "--lines", stdin="order\n" * 250)
    poll("KEDA sees the backlog", lambda: backlog() == 250)
    documents = (site.deploy / "kubernetes/keda/workers.yaml").read_text().split("\n---\n")
    manifests = "\n---\n".join(document for document in documents if "keda.sh/" not in document)
    site.apply(re.sub(r"image: phalanx:\S+", f"image: phalanx:{site.plan.tag}", manifests))
    poll("KEDA sees that the worker has finished", lambda: backlog() == 0)


def by_helm(site: Installation, traffic: Traffic) -> None:
    with traffic.step("helm install, arbitrary user", is_serving=False):
        create_secrets(site)
        options = {
            "arbitraryUser": True,
            "podSecurityContext": ARBITRARY_USER,
            "kafka": {"external": {"type": "NodePort", "advertise": "{hostIP}:3109{id}"}},
        }
        site.release("install", values(site), values=options)
        wait_for_nodes(site, 3)
        traffic.begin()
    with traffic.step("helm test; gateways; Kafka from outside"):
        site.helm("test", "phalanx")
        # The image's health check.
        site.kubectl("exec", "phalanx-1", "--", "phalanx", "check", "node")
        gateways.check_all(site, traffic)
        check_kafka_from_outside(site, traffic)
    with traffic.step("declare a queue and users; KEDA's query"):
        before = site.pod_ids()
        expect_refusal("orders", site.phalanx, "queue", "info", "orders")
        site.release("upgrade", "--reuse-values", f"--values={site.deploy}/kubernetes/keda/values.yaml")
        check_keda(site)
        assert site.pod_ids() == before, "a declaration has restarted a pod"
    restarts.rolling_restart(site, traffic)


def by_kustomize(site: Installation, traffic: Traffic) -> None:
    requests = {"op": "add", "path": "/spec/template/spec/containers/0/resources/requests", "value": REQUESTS}
    overlay = {
        "resources": ["../production", "../../jobs/declare"],
        "images": [{"name": "phalanx", "newTag": site.plan.tag}],
        "configMapGenerator": [{"name": "phalanx-declare", "behavior": "merge", "files": ["resources.yaml"]}],
        "namespace": site.name,
        "transformers": ["../../other-namespace"],
        "patches": [{"target": {"kind": "StatefulSet"}, "patch": json.dumps([requests])}],
    }
    folder = shutil.copytree(site.deploy / "kubernetes", site.folder / "kubernetes") / "overlays/own"
    folder.mkdir()
    (folder / "kustomization.yaml").write_text(json.dumps(overlay))
    (folder / "resources.yaml").write_text("queues: [{name: orders}]")
    with traffic.step("apply the production overlay", is_serving=False):
        create_secrets(site)
        site.apply(output("kubectl", "kustomize", folder))
        wait_for_nodes(site, 3)
        site.kubectl("wait", "jobs", "--all", "--for=condition=Complete", f"--timeout={WAIT_S_MAX}s")
        site.phalanx("queue", "info", "orders")
        traffic.begin()
    with traffic.step("gateways; 2 pods refused; delete a pod"):
        gateways.check_all(site, traffic)
        expect_refusal("denied", site.kubectl, "scale", "statefulset/phalanx", "--replicas=2")
        site.kubectl("delete", "pod", "phalanx-2")
        wait_for_nodes(site, 3)
