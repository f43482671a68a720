"""kubectl, helm and the API in one Kubernetes namespace, and waiting for their effects."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from .cluster.api import Api, Resource

#: Time limit for each command and wait, seconds. It only keeps a broken run from going on for ever.
WAIT_S_MAX = 300
T = TypeVar("T")


class Refused(AssertionError):
    """A command ended with an error. The first line is the command, the rest its output."""


def output(*command: str | Path, stdin: str = "") -> str:
    # Longer than the time limits that commands get, so that they can say what they have waited for.
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=2 * WAIT_S_MAX)
    if result.returncode:
        raise Refused(f"{' '.join(map(str, command))}\n{result.stdout[-1000:]}{result.stderr[-2000:]}")
    return result.stdout


def expect_refusal(reason: str, command: Callable[..., object], *words: str) -> None:
    try:
        command(*words)
    except Refused as error:
        assert reason in str(error).partition("\n")[2], f"refused for another reason: {error}"
    else:
        raise AssertionError(f"not refused: {' '.join(words)}")


def poll(what: str, condition: Callable[[], T | None], timeout_s: float = WAIT_S_MAX) -> T:
    """Returns the first true result. It asks once a second, and takes `Refused` for "not yet"."""
    deadline_s = time.monotonic() + timeout_s
    reason = ""
    while time.monotonic() < deadline_s:
        try:
            if result := condition():
                return result
        except Refused as error:
            reason = f": {error}"
            # Commands cost more than requests.
            time.sleep(2)
        time.sleep(1)
    raise AssertionError(f"timed out waiting until {what}{reason}")


class Namespace:
    def __init__(self, api: Api, name: str, pod_security: str) -> None:
        self.api = api
        self.name = name
        self._labels = {"pod-security.kubernetes.io/enforce": pod_security}

    def create(self) -> None:
        named = f"namespaces?fieldSelector=metadata.name={self.name}"
        poll(f"the last namespace {self.name} is gone", lambda: not self.api.items(named))
        self.api.call("POST", "namespaces", {"metadata": {"name": self.name, "labels": self._labels}})

    def delete(self) -> None:
        self.api.call("DELETE", f"namespaces/{self.name}")

    def kubectl(self, *words: str | Path, stdin: str = "") -> str:
        return output("kubectl", f"--namespace={self.name}", *words, stdin=stdin)

    def helm(self, *words: str | Path, stdin: str = "") -> str:
        return output("helm", f"--namespace={self.name}", *words, stdin=stdin)

    def items(self, kind: str, group: str = "/api/v1") -> list[Resource]:
        return self.api.items(f"{group}/namespaces/{self.name}/{kind}")

    def post(self, kind: str, resource: Resource) -> None:
        self.api.call("POST", f"namespaces/{self.name}/{kind}", resource)

    def create_secret(self, name: str, entries: dict[str, str]) -> None:
        self.post("secrets", {"metadata": {"name": name}, "stringData": entries})
