"""A small client of the API server, for what is asked so often that starting kubectl would cost too much."""

from __future__ import annotations

import json
import ssl
import urllib.request
from typing import Any

from .layout import API_URL, State

#: An object of the API.
Resource = dict[str, Any]


class Api:
    """Raises `OSError` for a request that fails or is refused."""

    def __init__(self, state: State) -> None:
        self._tls = ssl.create_default_context(cafile=state.ca)
        self._token = state.token.read_text()

    def call(self, method: str, path: str, body: Resource | None = None) -> Resource:
        """A path without a leading slash is one of the core group."""
        url = API_URL + (path if path.startswith("/") else f"/api/v1/{path}")
        headers = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        }
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers)
        request.method = method
        with urllib.request.urlopen(request, timeout=60, context=self._tls) as response:
            return dict(json.load(response))

    def items(self, path: str) -> list[Resource]:
        return list(self.call("GET", path)["items"])


def is_ready(resource: Resource) -> bool:
    """Whether a pod or a machine is ready, and is not being deleted."""
    conditions = {each["type"]: each["status"] for each in resource["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in resource["metadata"]
