"""Three real nodes with access rules and an audit log, for the `revocation.py` of each gateway."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any, Callable, Iterator, NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[4] / "clients/python/tests"))
from cluster import Cluster  # noqa: E402

#: Time limit for each wait, seconds.
TIMEOUT_S = 60
PASSWORD = secrets.token_hex(16)


class Login(NamedTuple):
    """A user and its password, or the id of an access key and its secret."""

    name: str
    secret: str


ADMINISTRATOR = Login("administrator", PASSWORD)


def wait_until(what: str, condition: Callable[[], object]) -> None:
    end = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < end, f"waited in vain until {what}"
        time.sleep(0.02)


class SecuredNodes(Cluster):
    """Each node serves one gateway. All write to the same audit log."""

    def __init__(self, binary: Path, directory: Path, gateway: str) -> None:
        self._protocol, self._audit = gateway, directory / "audit.log"
        password_file, key_secret = directory / "password", directory / "key-secret"
        for file, text in [(password_file, PASSWORD), (key_secret, secrets.token_hex(32))]:
            file.touch(0o600)
            file.write_text(text)
        config = f"[access]\nenabled = true\npassword_file = '{password_file}'\nkey_secret = '{key_secret}'\n"
        super().__init__(binary, directory, shards=1, gateway=gateway, config=f"{config}[audit]\nfile = '{self._audit}'\n")

    def ask(self, *words: str, stdin: str = "") -> Any:
        """The result of a command of `phalanx` that the administrator runs."""
        command = [str(self._binary), "--servers", ",".join(self.addresses), "--output", "json", *words]
        variables = {"PHALANX_USER": ADMINISTRATOR.name, "PHALANX_PASSWORD": PASSWORD}
        return json.loads(subprocess.check_output(command, env=os.environ | variables, input=stdin, text=True) or "null")

    def create_user(self, user: str) -> Login:
        """Creates a user with `PASSWORD` who may use every queue. Returns its access key."""
        self.set_password(user, PASSWORD)
        self.ask("access", "allow", f"user:{user}", "send,receive,browse,manage", "*")
        key = self.ask("access", "key", f"user:{user}")
        return Login(key["id"], key["secret"])

    def set_password(self, user: str, password: str) -> None:
        self.ask("access", "password", f"user:{user}", stdin=password)

    def metric(self, name: str) -> float:
        """The sum over all nodes."""
        total = 0.0
        for _, _, admin in self._ports.values():
            with urllib.request.urlopen(f"http://127.0.0.1:{admin}/metrics") as page:
                lines = page.read().decode().splitlines()
            total += sum(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))
        return total

    def has_failed_login(self, who: str) -> bool:
        """Whether the audit log has a failed login at the gateway, with its address."""
        wanted = {"action": "log in", "who": who, "protocol": self._protocol}
        lines = map(json.loads, self._audit.read_text().split("\n")[:-1])
        return any(wanted.items() <= line.items() and line["address"].startswith("127.0.0.1:") for line in lines)


@contextlib.contextmanager
def started(binary: str, gateway: str) -> Iterator[SecuredNodes]:
    with tempfile.TemporaryDirectory() as directory:
        nodes = SecuredNodes(Path(binary), Path(directory), gateway)
        with nodes:
            yield nodes
