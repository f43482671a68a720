"""Permission checks and the audit log."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx.access_types import AccessCheck, AccessDecision, AccessQuestion, AuditEntry, AuditPage, unix_us
from phalanx.v1 import access_pb2 as pb


class AccessAdmin:
    """The methods of ``client.admin`` for permission checks and the audit log."""

    _core: Core
    _namespace: str

    async def check_access(self, questions: Iterable[AccessQuestion] = (), *, subject: str = "") -> AccessCheck:
        """Checks up to 1,000 permissions of the caller, and returns the rule that decides each.

        Without questions, only returns the caller's identity. This requires no permission, unlike
        ``client.connect``.

        :param subject: checks another identity, such as ``user:ann``.
        :raises Denied: the caller is not authenticated, or checks another identity without the action
            ``cluster``.
        """
        request = pb.CheckRequest(subject=subject, questions=[question.to_wire() for question in questions])
        check = await self._core.call(rpc.CHECK, request, Idempotency.READ_ONLY)
        return AccessCheck(check.subject, check.is_enforced, tuple(map(AccessDecision.from_wire, check.decisions)))

    async def read_audit(
        self, name: str = "", *, subject: str = "", before: datetime | None = None, limit: int = 100
    ) -> AuditPage:
        """Returns the newest entries of the audit log, which the nodes keep in memory.

        Permission to manage a queue or topic is enough to read its entries. All other entries require the
        action ``cluster``.

        :param name: only entries about this queue, policy, or topic with its subscriptions. Empty means
            entries of all namespaces and of the cluster.
        :param subject: only entries of this caller.
        :param before: only older entries. For the next page, pass the last entry's `at`.
        :param limit: maximum number of entries, up to 1,000.
        :raises Denied: the caller may not manage `name`.
        """
        # In the request, 0 means now, so the earliest time that can be expressed is 1 µs.
        before_us = 0 if before is None else max(1, unix_us(before))
        request = pb.ReadAuditRequest(
            namespace=self._namespace, name=name, subject=subject, before_us=before_us, limit=limit
        )
        page = await self._core.call(rpc.READ_AUDIT, request, Idempotency.READ_ONLY)
        return AuditPage(tuple(map(AuditEntry.from_wire, page.entries)), tuple(page.silent_nodes), page.has_more)
