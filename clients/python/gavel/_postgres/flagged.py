"""An ordinary transaction on a connection whose cursors can bypass gavel.

The connection's status does not show a hidden `COMMIT; BEGIN`. So the first statement's message sets a local *flag*,
and the branch reads the flag after each hidden call. No proof exists if a hidden call comes first, or while the
transaction has failed.
"""

from __future__ import annotations

import re

from .._branch.driver import Status
from .._tasks import run_blocking
from .opening import Lead, Opening
from .ordinary import UnguardedBranch

#: The value is constant, so pg_stat_statements has one entry for the statement.
SET_FLAG = "SET LOCAL gavel.ordinary = on"
_SHOW_FLAG = "SHOW gavel.ordinary"
_RESET_ALL = re.compile(r"\bRESET\s+ALL\b", re.I)


class FlaggedBranch(UnguardedBranch):
    """The driver is blocking. It sets `has_flag` if it puts SET_FLAG before a statement."""

    has_flag = False
    _needs_proof = False

    def admit(self, lead: Lead | None) -> bool:
        return not (lead and _RESET_ALL.search(lead.text)) and super().admit(lead)

    def record_success(self, lead: Lead | None, tag: str | None) -> None:
        UnguardedBranch.record_success(self, lead, tag)
        if not self.scope.is_ordinary:
            return
        if not (self.has_flag or self.has_hidden_calls):
            self._send_flag()
        self.driver.watch_hidden_calls()

    def record_failure(self, lead: Lead | None, error: BaseException) -> None:
        super().record_failure(lead, error)
        self.has_flag &= self.has_begun
        if self.scope.is_ordinary:
            self.driver.watch_hidden_calls()

    def check_hidden_calls(self) -> None:
        driver = self.driver
        if driver.has_hidden_calls() if self.has_begun else driver.has_library_transaction():
            self.has_begun = self.has_hidden_calls = self.may_have_savepoint = True
            self._needs_proof = self.has_flag
            self.opening = self.opening or Opening(can_restart=False)
            self.opening.can_restart = self.opening.has_only_leads = False
        if self._needs_proof and driver.status() is Status.OPEN:
            self._needs_proof = False
            self._check_flag()

    def _send_flag(self) -> None:
        """Follows a first call whose message could not carry the flag."""
        if not self.driver.has_library_transaction():  # The call has sent nothing, like an empty executemany.
            self.has_begun = self.has_queried = False
        elif self.may_have_savepoint:  # A rollback to that savepoint would remove the flag.
            run_blocking(self.adopt())
        elif self.driver.status() is Status.OPEN:
            run_blocking(self.driver.execute([SET_FLAG]))
            self.has_flag = True

    def _check_flag(self) -> None:
        try:
            is_same = run_blocking(self.driver.fetch([_SHOW_FLAG])) == ["on"]
        except BaseException as error:  # Behind a pooler, the next transaction's session may not know the name.
            self.scope.note_hazard(self.resource, f"an unseen call, whose check has failed ({error!r}),")
            if not isinstance(error, Exception):
                raise
            return
        if not is_same:
            self.scope.note_hazard(self.resource)
        self.driver.watch_hidden_calls()
