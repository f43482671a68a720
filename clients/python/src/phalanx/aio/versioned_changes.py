"""Updates and deletions that are safe to retry.

A retried call can leave delayed copies in the network, and a queue may be deleted and recreated under the
same name. So each change carries the uid of the object and the version of the settings that it replaces, and
a delayed copy cannot affect anything newer.
"""

from __future__ import annotations

from collections.abc import Callable

from phalanx import errors
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.rpc import Method, Request, Response
from phalanx.v1 import admin_pb2 as pb

#: Attempts of an update without `if_version` while others change the same settings.
UPDATE_ATTEMPTS_MAX = 8


class VersionedChanges:
    """The base of the parts of ``client.admin``."""

    _core: Core
    _namespace: str

    async def _uid(self, name: str) -> int:
        """The uid of the object that has this name now."""
        return (await self._lookup(name)).uid

    async def _lookup(self, name: str) -> pb.LookupResponse:
        request = pb.LookupRequest(namespace=self._namespace, name=name)
        return await self._core.call(rpc.LOOKUP, request, Idempotency.READ_ONLY)

    async def _resolve(self, kind: str, name: str) -> pb.LookupResponse:
        found = await self._lookup(name)
        if found.kind != kind:
            raise errors.QueueNotFound(f"no {kind} {name!r}: it is a {found.kind}")
        return found

    async def _update(
        self,
        kind: str,
        name: str,
        if_version: int | None,
        method: Method[Request, Response],
        request: Callable[[int, int], Request],
    ) -> Response:
        """Replaces settings. `request` gets the uid and the version that it replaces."""
        attempts_left = UPDATE_ATTEMPTS_MAX
        while True:
            found = await self._resolve(kind, name)
            attempts_left -= 1
            try:
                return await self._core.call(
                    method, request(found.uid, if_version or found.version), Idempotency.IDEMPOTENT
                )
            except errors.VersionMismatch:
                if if_version or not attempts_left:
                    raise

    async def _delete(
        self, kind: str, name: str, method: Method[Request, Response], request: Callable[[int], Request]
    ) -> None:
        """Deletes an object. `request` gets its uid. A missing object counts as deleted."""
        uid = (await self._resolve(kind, name)).uid
        try:
            await self._core.call(method, request(uid), Idempotency.IDEMPOTENT, definite_error=errors.QueueNotFound)
        except errors.QueueNotFound:
            pass
