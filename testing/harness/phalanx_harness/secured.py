"""Clusters with access rules, without and with TLS."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from .cluster import Cluster, Login

#: The password of the administrator, and of each new user.
PASSWORD = secrets.token_hex(16)
ADMINISTRATOR = Login("administrator", PASSWORD)
EVERY_QUEUE = [("allow", "send,receive,browse,manage", "*")]


class SecuredCluster(Cluster):
    """Its commands are the administrator's, unless a call names another login."""

    def __init__(self, binary: str | Path, *, audit_file: bool = False, key_secret: str = "", **options: Any) -> None:
        """With `audit_file`, all nodes write to one audit log. The `options` are those of `Cluster`.

        Access keys are derived from `key_secret`, which is random by default.
        """
        super().__init__(binary, **options)
        self._login = ADMINISTRATOR
        self._audit = self.directory / "audit.log"
        self._sections += "[access]\nenabled = true\n"
        for key, secret in [("password_file", PASSWORD), ("key_secret", key_secret or secrets.token_hex(32))]:
            file = self.directory / key
            file.touch(0o600)
            file.write_text(secret)
            self._sections += f"{key} = '{file}'\n"
        if audit_file:
            self._sections += f"[audit]\nfile = '{self._audit}'\n"

    def create_user(self, user: str, rules: Iterable[Sequence[str]] = EVERY_QUEUE) -> Login:
        """Creates a user with `PASSWORD`, and returns its access key.

        A rule is `allow` or `deny`, the actions, and the names that it is about.
        """
        self.set_password(user, PASSWORD)
        for verb, actions, names in rules:
            self.ask("access", verb, f"user:{user}", actions, names)
        key = self.ask("access", "key", f"user:{user}")
        return Login(key["id"], key["secret"])

    def set_password(self, user: str, password: str) -> None:
        self.ask("access", "password", f"user:{user}", stdin=password)

    def has_failed_login(self, who: str) -> bool:
        """Whether the audit file has a failed login at the gateway, with its address."""
        wanted = {"action": "log in", "who": who, "protocol": self.gateway}
        lines = map(json.loads, self._audit.read_text().split("\n")[:-1])
        return any(wanted.items() <= line.items() and line["address"].startswith("127.0.0.1:") for line in lines)


class TlsCluster(SecuredCluster):
    """Its certificate is for `localhost` and 127.0.0.1. Clients trust the file `authority`."""

    def __init__(self, binary: str | Path, **options: Any) -> None:
        super().__init__(binary, **options)
        self.authority = self.directory / "ca.pem"
        self.ask("cert", "ca", "--dir", self.directory)
        self.ask("cert", "node", "node", "--hosts", "127.0.0.1,localhost", "--dir", self.directory)
        self._sections += f"[tls]\nca = '{self.authority}'\n"
        self._sections += f"certificate = '{self.directory}/node.pem'\nkey = '{self.directory}/node.key'\n"

    def environment(self, login: Login | None = None) -> dict[str, str]:
        return super().environment(login) | {"PHALANX_CA": str(self.authority)}
