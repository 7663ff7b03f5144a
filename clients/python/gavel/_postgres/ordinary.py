"""A library's own transaction at one database. gavel sees its calls, and sends no statement until it adopts it."""

from __future__ import annotations

import asyncio
import re

from .._branch.branch import OrdinaryBranch
from .._branch.driver import Status
from .._errors import Error, sqlstate
from .._scope import Scope
from .driver import PostgresDriver
from .opening import QUERY_STARTS, Lead, Opening

#: The command tag of a statement that has changed rows.
WRITE_TAG = re.compile(r"(?:INSERT 0|UPDATE|DELETE|MERGE) [1-9]")
INTERRUPTED = "a statement was interrupted, so its effect is unknown"

_SAVEPOINT = re.compile("SAVEPOINT", re.I)
_IDLE, _OPEN = Status.IDLE, Status.OPEN


def record_database_error(scope: Scope, resource: str, driver: PostgresDriver, error: BaseException) -> None:
    """Records an error for the failure report, if the database has caused it."""
    is_from_database = sqlstate(error) or driver.status() is Status.CLOSED
    if is_from_database and not isinstance(error, Error) and not scope.has_failed():
        scope.database_errors.record(resource, sqlstate(error))


def is_interruption(error: BaseException) -> bool:
    return not isinstance(error, Exception) or isinstance(error, asyncio.TimeoutError)


class UnguardedBranch(OrdinaryBranch):
    """Records what a Branch must know to continue the transaction. A call that it does not admit needs `adopt`."""

    driver: PostgresDriver
    #: The server has had an open transaction, so an idle connection shows that a hidden call has ended it.
    has_begun = False
    has_queried = False
    has_written = False
    may_have_savepoint = False
    #: The program may have run statements that the branch has not seen.
    has_hidden_calls = False
    #: The driver has declared the guard's cursor at a time when it could not wait for the adoption.
    has_early_guard = False
    #: The statements before the first query, if there were any.
    opening: Opening | None = None

    def admit_query(self, text: object) -> bool:
        """Is `admit` for the usual text of an ORM, without parsing. After False, `admit` decides."""
        if type(text) is str and text.startswith(QUERY_STARTS) and ";" not in text and self._can_continue():
            self.has_queried = True
            return True
        return False

    def admit(self, lead: Lead | None) -> bool:
        """Reports whether a call can run without the guard. `lead` is None if the call runs no new text."""
        if not self._can_continue():
            return False
        if lead is None or (not self.has_begun and lead.is_begin):
            return True
        if not lead.text or lead.ends_transaction:
            return False
        # The guard takes the snapshot. Before the first query, a Branch must be able to begin again.
        if not (self.has_queried or self.has_hidden_calls) and (lead.locks or lead.sets_mode or not lead.is_literal):
            return False
        self.has_queried |= lead.has_query
        self.may_have_savepoint |= _SAVEPOINT.search(lead.text) is not None
        return True

    def record_success(self, lead: Lead | None, tag: str | None) -> None:
        if lead:
            self._record_lead(lead, has_failed=False)
        if tag and WRITE_TAG.match(tag):
            self.has_written = True
        self.has_begun = self.has_begun or self.has_queried or self.driver.status() is _OPEN
        if self.scope.last_sqlstate and self.driver.status() is _OPEN:
            self.scope.database_errors.record_success(self.resource)

    def record_failure(self, lead: Lead | None, error: BaseException) -> None:
        if lead:
            self._record_lead(lead, has_failed=True)
        self.has_begun |= self.driver.status() is not _IDLE
        self.has_queried &= self.has_begun
        if is_interruption(error):
            self.scope.fail(INTERRUPTED, resource=self.resource)
        self.scope.last_sqlstate = sqlstate(error) or self.scope.last_sqlstate
        record_database_error(self.scope, self.resource, self.driver, error)

    def is_intact(self) -> bool:
        if self.driver.has_hidden_cursors:
            self.check_hidden_calls()
            if self.scope.hazard:
                return False
        has_failed = self.scope.last_sqlstate and self.scope.database_errors.is_unrecovered(self.resource)
        return not (has_failed or self.running_calls) and self.driver.status() is (_OPEN if self.has_begun else _IDLE)

    def check_hidden_calls(self) -> None:
        """Updates the fields, and records a hazard if a hidden call has replaced the transaction."""

    async def commit(self) -> None:
        try:
            if self.has_begun:
                await self.driver.commit(())
        except BaseException as error:
            record_database_error(self.scope, self.resource, self.driver, error)
            if self.driver.status() is not _IDLE:
                self.driver.close()
            raise

    def _can_continue(self) -> bool:
        """Reports whether the next statement would run within the transaction."""
        if self.driver.has_hidden_cursors:
            self.check_hidden_calls()
        if not self.scope.is_ordinary:
            return False
        # The program can turn the driver's autocommit on until the library has sent BEGIN.
        return self.driver.status() is not _IDLE if self.has_begun else not self.driver.is_autocommit()

    def _record_lead(self, lead: Lead, *, has_failed: bool) -> None:
        if not (self.has_queried or lead.is_begin):
            self.opening = self.opening or Opening(can_restart=True, has_only_leads=True)
            self.opening.add(lead, has_failed=has_failed)
