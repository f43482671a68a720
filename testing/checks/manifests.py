"""What must hold for anything that Helm or kustomize renders. deployment.py chooses what to render."""

import functools
import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

# The oldest Kubernetes that the manifests are for, and a recent one.
VERSIONS = ["1.28", "1.34"]
# Kinds of the Prometheus operator and of cert-manager: no Kubernetes has a schema for them.
FOREIGN = {"ServiceMonitor", "PrometheusRule", "Certificate"}


class Failed(Exception):
    """A command that did not end well."""


def run(*command: object, **more: Any) -> str:
    """What the command prints; what it says beside that is shown when it fails."""
    ran = subprocess.run([str(word) for word in command], capture_output=True, text=True, **more)
    if ran.returncode != 0:
        raise Failed(f"{' '.join(map(str, command))}: status {ran.returncode}: {ran.stderr.strip()}")
    return str(ran.stdout)


def refuses(call: Callable[[], object]) -> bool:
    try:
        call()
    except Failed:
        return True
    return False


def accepted(phalanx: str, config: Path, environment: dict[str, str]) -> None:
    """The binary takes this configuration with these variables and no other ones."""
    run(phalanx, "server", "--check", "--config", config, env=environment)


def of_kind(text: str, *kinds: str) -> list[Any]:
    """The objects of these kinds; without any, all."""
    return [one for one in parse(text) if not kinds or one["kind"] in kinds]


@functools.cache
def parse(text: str) -> list[Any]:
    return [one for one in yaml.safe_load_all(text) if one]


@functools.cache
def check_schema(as_json: str) -> None:
    one = json.loads(as_json)
    # The oldest version has no admission policies.
    for version in VERSIONS[1:] if one["kind"].startswith("ValidatingAdmissionPolicy") else VERSIONS:
        kubernetes_validate.validate(one, version, strict=True)


def environment_of(nodes: Any, node: int) -> dict[str, str]:
    """The variables of a StatefulSet's pod, as a kubelet makes them: each may refer to earlier ones."""
    pod = nodes["spec"]["template"]
    fields = {f"metadata.annotations['{key}']": value for key, value in pod["metadata"]["annotations"].items()}
    fields["metadata.labels['apps.kubernetes.io/pod-index']"] = str(node)
    fields["metadata.namespace"] = nodes["metadata"].get("namespace", "default")
    fields |= {"spec.nodeName": "machine", "status.hostIP": "192.0.2.1"}
    variables: dict[str, str] = {}
    for one in pod["spec"]["containers"][0]["env"]:
        value = one["value"] if "value" in one else fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[one["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
    return variables


def check_rendered(phalanx: str, text: str, work: Path) -> int:
    """Schemas, references, and the configuration of every pod. Returns the number of nodes."""
    for one in of_kind(text):
        if one["kind"] not in FOREIGN:
            check_schema(json.dumps(one))
    for service in of_kind(text, "Service"):
        ports = [port["port"] for port in service["spec"]["ports"]]
        assert len(set(ports)) == len(ports), f"a service has a port twice: {ports}"
    (config,) = [one["data"]["phalanx.toml"] for one in of_kind(text, "ConfigMap") if "phalanx.toml" in one["data"]]
    (nodes,) = of_kind(text, "StatefulSet")
    (work / "phalanx.toml").write_text(config)
    count = int(nodes["spec"]["replicas"])
    # `kubectl scale` adds pods without a new configuration.
    for node in [1] if count == 1 else [1, count, count + 1]:
        accepted(phalanx, work / "phalanx.toml", environment_of(nodes, node))
    mounts = {one["mountPath"] for one in nodes["spec"]["template"]["spec"]["containers"][0]["volumeMounts"]}
    folders = set(re.findall(r'"(/etc/[^"]*)/', config + json.dumps(environment_of(nodes, 1))))
    assert folders <= mounts, f"not mounted: {folders - mounts}"
    check_references(text, nodes)
    return count


def check_references(text: str, nodes: Any) -> None:
    """Kubernetes accepts bindings that name nothing. Then nodes do not drain, and no size is refused."""
    name, namespace = nodes["metadata"]["name"], nodes["metadata"].get("namespace", "default")
    account = nodes["spec"]["template"]["spec"]["serviceAccountName"]
    assert environment_of(nodes, 1)["PHALANX_KUBERNETES_STATEFUL_SET"] == name
    for binding in of_kind(text, "RoleBinding", "ClusterRoleBinding"):
        (role,) = of_kind(text, binding["roleRef"]["kind"])
        assert role["metadata"]["name"] == binding["roleRef"]["name"], binding
        assert role["rules"][0].get("resourceNames", [name]) == [name], role
        assert binding["subjects"] == [{"kind": "ServiceAccount", "name": account, "namespace": namespace}], binding
    for binding in of_kind(text, "ValidatingAdmissionPolicyBinding"):
        (policy,) = of_kind(text, "ValidatingAdmissionPolicy")
        assert binding["spec"]["policyName"] == policy["metadata"]["name"] == f"{name}.{namespace}", binding
        matches = policy["spec"]["matchConstraints"]
        assert matches["resourceRules"][0]["resourceNames"] == [name], policy
        assert f'"{namespace}"' in json.dumps(matches["namespaceSelector"]), policy


def check_commands(phalanx: str, text: str) -> None:
    """The jobs run commands that the binary knows, with the nodes' image, and are not taken for nodes."""
    (nodes,) = [one["spec"] for one in of_kind(text, "StatefulSet")]
    jobs = of_kind(text, "Job") + [one["spec"]["jobTemplate"] for one in of_kind(text, "CronJob")]
    assert len(jobs) == 3, "declare, backup and restore"
    for pod in [job["spec"]["template"] for job in jobs] + of_kind(text, "Pod"):
        assert not nodes["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
            assert container["image"] == nodes["template"]["spec"]["containers"][0]["image"]
            run(phalanx, *container["args"], "--help")
