"""The end of a delegate at PostgreSQL. It is not prepared, and the COMMIT of its marker decides the transaction.

    check ─▶ the coordinator's grant ─▶ commit ─▶ the delegate's vote

Each of the two steps is one message. docs/internals/clients.md has the table of the votes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._branch.driver import Status
from .._errors import is_statement_error, log, sqlstate
from . import branch_sql as sql
from .driver import NotReplicatedError, PostgresDriver, Row
from .ordinary import is_interruption
from .quoting import fill
from .statements import Statements, encode_evidence, registered_identity

# Some drivers return only the last result of a message, so the first message also reads the transaction number.
_CHECK = (
    "SELECT pg_catalog.set_config('gavel.check', pg_catalog.pg_current_xact_id()::text || ' ' || state, true) "
    f"FROM ({sql.CHECK_DELEGATE}) AS checked (state)"
)
_READ_CHECK = "SELECT pg_catalog.current_setting('gavel.check')"
_READ_STATUS = "SELECT pg_catalog.pg_xact_status($1)"

_SERIALIZATION_FAILURE = "40001"
# The role lacks a privilege, or the table or its schema is missing.
_NO_ACCESS_STATES = ("42501", "42P01", "3F000")


class Marker:
    """Call `check` once. After True, call `commit` at most once: a second INSERT would find the first marker."""

    def __init__(self, resource: str, driver: PostgresDriver, statements: Statements) -> None:
        self._resource, self._driver, self._statements = resource, driver, statements
        self._xid = ""
        # The check has run a plan, so the session has all its plans. The second message has no fallback.
        self._has_plans = False

    async def check(self, *, needs_tag: bool) -> bool:
        """Runs the deferred triggers. Reports False if the branch is read-only, and so cannot store a marker."""
        driver, statements = self._driver, self._statements
        read = [] if driver.can_fetch_plan else [_READ_CHECK]
        (result,), self._has_plans = await driver.get_plans().send_planned(
            statements.run_triggers(needs_tag=needs_tag),
            fill(_CHECK, statements.marker, statements.owner),
            lambda first: driver.fetch_at_once([*first, *read]),
        )
        self._xid, _, state = result.partition(" ")
        if state == "foreign":
            await driver.execute([sql.REFUSE_FOREIGN])
        return state != "read only"

    async def commit(self, id: str, grant: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the vote. It raises only for an interruption, after which the marker may have committed."""
        identity, timeline = registered_identity(grant), int(grant["at"].get("position", {}).get("timeline", 0))
        vote = {"branch": self._statements.enlistment.number}
        try:
            position, *_ = await self._send_commit(id, identity, grant["decision"], str(timeline))
        except Exception as error:
            if is_interruption(error) or not self._is_from_database(error):
                raise
            has_reached_commit = self._driver.status() is Status.IDLE
            if await self._try_roll_back(error):
                refusal = _quote_error(error) if has_reached_commit else self._explain_refusal(error, identity)
                return {**vote, "vote": "VOTE_NO", **refusal}
            log.warning("the commit at %s is unconfirmed, so its marker decides: %r", self._resource, error)
            return {**vote, "vote": "VOTE_UNKNOWN", "reason": _quote_error(error)["reason"]}
        evidence = encode_evidence((self._xid, identity, f"{timeline:x}"), position)
        return {**vote, "vote": "VOTE_COMMITTED", "evidence": evidence}

    async def _send_commit(self, *arguments: str) -> Row:
        driver, plans, insert = self._driver, self._driver.get_plans(), fill(sql.INSERT_MARKER, *arguments)

        async def send(insert: list[str]) -> Row:
            return await driver.commit_and_fetch([sql.CLOSE_GUARD, *insert], sql.AFTER_DELEGATE)

        # The role at the start of a branch may be unable to prepare the INSERT.
        return await (plans.prepare_and_send(insert, send) if self._has_plans else send([insert]))

    def _is_from_database(self, error: Exception) -> bool:
        """The program must get any other error, such as the error of its signal handler."""
        return bool(sqlstate(error)) or isinstance(error, NotReplicatedError) or self._driver.status() is Status.CLOSED

    async def _try_roll_back(self, error: Exception) -> bool:
        """Reports whether the branch is certainly rolled back. The last statement can fail after the COMMIT."""
        driver = self._driver
        if not is_statement_error(error):
            return False
        if driver.status() is Status.IDLE and sqlstate(error) == _SERIALIZATION_FAILURE:
            return True
        try:
            if driver.status() in (Status.OPEN, Status.FAILED):
                await driver.execute(["ROLLBACK"])
                return True
            return list(await driver.fetch_at_once([fill(_READ_STATUS, self._xid)])) == ["aborted"]
        except Exception as later:
            if not self._is_from_database(later):
                raise
            log.debug("the end of the branch at %s could not be checked: %r", self._resource, later)
            return False

    def _explain_refusal(self, error: Exception, identity: str) -> dict[str, str]:
        """Returns the reason and the SQLSTATE of a No for an error before the COMMIT."""
        code, refusal = sqlstate(error), _quote_error(error)
        if code == sql.STATE_OTHER_TIMELINE:
            return {"reason": sql.TIMELINE_ADVICE, "sqlstate": _SERIALIZATION_FAILURE}
        if code == sql.STATE_DECIDED:
            return {"reason": sql.DECIDED_ADVICE}
        if code == sql.STATE_WRONG_DATABASE:
            refusal["reason"] = describe_wrong_database(self._resource, identity)
        elif code in _NO_ACCESS_STATES:
            refusal["reason"] += ": run `gavel init markers`, with --application for this role"
        return refusal


def _quote_error(error: Exception) -> dict[str, str]:
    """The later lines of a driver's error may have the application's data."""
    return {"reason": str(error).strip().partition("\n")[0], "sqlstate": sqlstate(error)}


def describe_wrong_database(resource: str, registered: str) -> str:
    return (
        f"the connection for {resource} leads to another database than the one that is registered ({registered}): "
        "correct its address"
    )
