"""Questions about access, and the audit log."""

from __future__ import annotations

from datetime import datetime
from typing import Iterable, Optional

from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency
from phalanx.access_types import AccessCheck, AccessDecision, AccessQuestion, AuditEntry, AuditPage, unix_us
from phalanx.v1 import access_pb2 as pb


class AccessAdmin:
    """The part of ``client.admin`` that says who may do what, and who did what."""

    _core: Core
    _namespace: str

    async def check_access(self, questions: Iterable[AccessQuestion] = (), *, subject: str = "") -> AccessCheck:
        """Says whether the caller may do what up to 1,000 questions name, and which rule decides.

        Without questions it only says who calls. That needs no right, unlike ``client.connect``.

        :param subject: asks about somebody else, such as ``user:ann``.
        :raises Denied: the caller has proved no name, or asks about somebody else without the action ``cluster``.
        """
        request = pb.CheckRequest(subject=subject, questions=[question.to_wire() for question in questions])
        check = await self._core.call(rpc.CHECK, request, Idempotency.READ_ONLY)
        return AccessCheck(check.subject, check.is_enforced, tuple(map(AccessDecision.from_wire, check.decisions)))

    async def read_audit(
        self, name: str = "", *, subject: str = "", before: Optional[datetime] = None, limit: int = 100
    ) -> AuditPage:
        """The newest entries of the audit log, from the memory of all nodes.

        Who may manage a queue or topic gets the entries about it; all others need the action ``cluster``.

        :param name: only entries about this queue, policy, or topic with its subscriptions. Empty: entries of all
            namespaces and of the cluster.
        :param subject: only entries of this caller.
        :param before: only older entries. For the next page, give the last entry's `at`.
        :param limit: most entries, up to 1,000.
        :raises Denied: the caller may not manage `name`.
        """
        # 0 stands for now in the request, so the earliest time that can be set is 1 µs.
        before_us = 0 if before is None else max(1, unix_us(before))
        request = pb.ReadAuditRequest(
            namespace=self._namespace, name=name, subject=subject, before_us=before_us, limit=limit
        )
        page = await self._core.call(rpc.READ_AUDIT, request, Idempotency.READ_ONLY)
        return AuditPage(tuple(map(AuditEntry.from_wire, page.entries)), tuple(page.silent_nodes), page.has_more)
