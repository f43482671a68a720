"""Stands in for a storage driver: creates, grows and deletes volumes. Each is a folder with no size limit."""

from __future__ import annotations

import shutil

from .api import Api, Resource
from .layout import MACHINE_LABEL, State

PROVISIONER = "phalanx.test/folders"
#: The default class. A volume stays on the machine where its first pod ran.
LOCAL = "local"
#: A volume follows its pod to any machine.
NETWORK = "network"


class Provisioner:
    def __init__(self, state: State, api: Api) -> None:
        self._folder = state.volumes
        self._api = api
        for name in (LOCAL, NETWORK):
            annotations = {"storageclass.kubernetes.io/is-default-class": str(name == LOCAL).lower()}
            storage_class = {
                "metadata": {"name": name, "annotations": annotations},
                "provisioner": PROVISIONER,
                "volumeBindingMode": "WaitForFirstConsumer",
                "allowVolumeExpansion": True,
            }
            api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)

    def reconcile(self) -> None:
        volumes = {each["metadata"]["name"]: each for each in self._api.items("persistentvolumes")}
        for claim in self._api.items("persistentvolumeclaims"):
            name = f"pvc-{claim['metadata']['uid']}"
            machine = claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
            if claim["status"]["phase"] == "Bound":
                self._grow(claim)
            elif machine and name not in volumes:
                self._create(name, claim, machine)
        for name, volume in volumes.items():
            is_released = volume["status"]["phase"] == "Released"
            if is_released and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                shutil.rmtree(self._folder / name, ignore_errors=True)
                self._api.call("DELETE", f"persistentvolumes/{name}")

    def _create(self, name: str, claim: Resource, machine: str) -> None:
        # As on a new ext4 file system.
        (self._folder / name / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
        is_local = claim["spec"]["storageClassName"] == LOCAL
        rule: Resource = {"operator": "In", "values": [machine]} if is_local else {"operator": "Exists"}
        terms = [{"matchExpressions": [{"key": MACHINE_LABEL, **rule}]}]
        spec = {
            "storageClassName": claim["spec"]["storageClassName"],
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "persistentVolumeReclaimPolicy": "Delete",
            "local": {"path": str(self._folder / name)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
        }
        metadata = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": PROVISIONER}}
        self._api.call("POST", "persistentvolumes", {"metadata": metadata, "spec": spec})

    def _grow(self, claim: Resource) -> None:
        size = {"capacity": claim["spec"]["resources"]["requests"]}
        if claim["status"]["capacity"] != size["capacity"]:
            self._api.call("PATCH", f"persistentvolumes/{claim['spec']['volumeName']}", {"spec": size})
            path = "namespaces/{namespace}/persistentvolumeclaims/{name}/status".format(**claim["metadata"])
            self._api.call("PATCH", path, {"status": size})
