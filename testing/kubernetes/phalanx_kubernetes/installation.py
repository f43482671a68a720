"""One Phalanx in a Kubernetes namespace of its own, and the commands of its operator."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import threading
from pathlib import Path
from typing import Any

from phalanx_harness import ADMINISTRATOR

from .cluster.api import Api, Resource
from .cluster.layout import State
from .commands import WAIT_S_MAX, Namespace
from .plan import Plan

#: In place of the chart's, because all machines share a few cores.
REQUESTS = {"cpu": "250m", "memory": "256Mi"}
#: A node fills its log's space at its first start, and all machines share one disk.
WAL_BUDGET_BYTES = 320 << 20
POD_INDEX = "apps.kubernetes.io/pod-index"


class Installation(Namespace):
    """Use it with `with`, which creates its namespace and that of the clients, and deletes them."""

    def __init__(self, state: State, plan: Plan, name: str) -> None:
        super().__init__(Api(state), name, "restricted")
        self.clients = Namespace(self.api, f"{name}-clients", "privileged")
        self.plan = plan
        self.folder = Path(plan.work, name)
        self.deploy = Path(plan.source, "deploy")
        self.host = f"phalanx.{name}.svc"
        #: Exists if the nodes have TLS and access rules.
        self.ca = self.folder / "certificates/ca.pem"
        #: What the scenario has applied without Helm.
        self.manifests = ""
        self._state = state
        self._has_ended = threading.Event()

    def __enter__(self) -> Installation:
        self.create()
        self.clients.create()
        if (self.folder / "events").exists():
            shutil.rmtree(self.folder)
        (self.folder / "logs").mkdir(parents=True)
        threading.Thread(target=self._keep_logs, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()
        self.clients.delete()
        # These two also remove what is outside of the namespace.
        self.helm("uninstall", "phalanx", "--ignore-not-found")
        if self.manifests:
            self.kubectl("delete", "--filename=-", "--ignore-not-found", "--wait=false", stdin=self.manifests)
        self.kubectl("delete", "namespace", self.name, "--ignore-not-found", "--wait=false")

    def release(self, verb: str, *words: str | Path, values: Resource | None = None) -> str:
        """`helm install`, `upgrade` or `template`, with this run's image unless `values` name another."""
        here = {
            "image": {"tag": self.plan.tag},
            "resources": {"requests": REQUESTS},
            "extraEnvVars": [{"name": "PHALANX_WAL_BUDGET_BYTES", "value": str(WAL_BUDGET_BYTES)}],
            "podLabels": {"scenario": self.name},
        }
        chart = self.deploy / "helm/phalanx"
        options = ["--values=-", "--wait", f"--timeout={WAIT_S_MAX}s"]
        return self.helm(verb, "phalanx", chart, *words, *options, stdin=json.dumps(here | (values or {})))

    def apply(self, manifests: str) -> None:
        self.manifests = manifests
        self.kubectl("apply", "--filename=-", stdin=manifests)

    def phalanx(self, *words: str, stdin: str = "") -> Any:
        """Runs the command line in the first pod, as the administrator, and returns its last JSON."""
        command = ["phalanx", "--servers=127.0.0.1:7420", "--output=json", *words]
        if self.ca.exists():
            command += ["--ca=/etc/phalanx-tls/ca.crt", f"--user={ADMINISTRATOR.name}"]
            command += ["--password-file=/etc/phalanx-secrets/phalanx-access/password"]
        printed = self.kubectl("exec", f"--stdin={bool(stdin)}", "phalanx-1", "--", *command, stdin=stdin)
        return json.loads(printed[printed.rfind("\n{") + 1 :] or "null")

    def node_pods(self) -> dict[int, Resource]:
        pods = self.items(f"pods?labelSelector={POD_INDEX}")
        return {int(pod["metadata"]["labels"][POD_INDEX]): pod for pod in pods}

    def pod_ids(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.node_pods().values()}

    def service(self) -> Resource:
        """The specification of the service where clients begin."""
        return dict(self.api.call("GET", f"namespaces/{self.name}/services/phalanx")["spec"])

    def describe(self) -> str:
        parts = [self.kubectl("get", "pods,pvc", "--output=wide")]
        for log in sorted((self.folder / "logs").iterdir()):
            parts += [f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-5:]]
        return "\n".join(parts)

    def _keep_logs(self) -> None:
        """A kubelet deletes the log with the pod. A second link keeps it, on the same file system."""
        while not self._has_ended.wait(1):
            with contextlib.suppress(OSError):
                for log in self._state.folder.glob(f"machine-*/private/log/pods/{self.name}[_-]*/*/*.log"):
                    _, pod, uid = log.parts[-3].split("_")
                    link = self.folder / f"logs/{pod}.{uid[:4]}.{log.parent.name}.{log.name}"
                    if not link.exists():
                        os.link(log, link)
