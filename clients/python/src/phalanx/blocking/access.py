"""Questions about access, and the audit log."""

from __future__ import annotations

from datetime import datetime
from typing import Iterable, Optional

from phalanx import aio
from phalanx.access_types import AccessCheck, AccessQuestion, AuditPage
from phalanx.blocking import loop


class AccessAdmin:
    """The part of ``client.admin`` that says who may do what, and who did what. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def check_access(self, questions: Iterable[AccessQuestion] = (), *, subject: str = "") -> AccessCheck:
        """Says whether the caller, or `subject`, may do what the questions name, and which rule decides."""
        return loop.run(self._aio.check_access(list(questions), subject=subject))

    def read_audit(
        self, name: str = "", *, subject: str = "", before: Optional[datetime] = None, limit: int = 100
    ) -> AuditPage:
        """The newest entries of the audit log, from the memory of all nodes."""
        return loop.run(self._aio.read_audit(name, subject=subject, before=before, limit=limit))
