"""Permission checks and the audit log."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from phalanx import aio
from phalanx.access_types import AccessCheck, AccessQuestion, AuditPage
from phalanx.blocking import loop


class AccessAdmin:
    """The methods of ``client.admin`` for permission checks and the audit log. See
    :class:`phalanx.aio.Admin`.
    """

    _aio: aio.Admin

    def check_access(self, questions: Iterable[AccessQuestion] = (), *, subject: str = "") -> AccessCheck:
        """Checks permissions of the caller or of `subject`, and returns the rule that decides each."""
        return loop.run(self._aio.check_access(list(questions), subject=subject))

    def read_audit(
        self, name: str = "", *, subject: str = "", before: datetime | None = None, limit: int = 100
    ) -> AuditPage:
        """Returns the newest entries of the audit log, which the nodes keep in memory."""
        return loop.run(self._aio.read_audit(name, subject=subject, before=before, limit=limit))
