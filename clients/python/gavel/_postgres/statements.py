"""Composes the statements of a branch from the generated texts. docs/internals/clients.md explains them."""

from __future__ import annotations

import itertools
import time
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from .._branch.enlistment import Enlistment
from .._scope import Scope
from . import branch_sql as sql
from .driver import PrepareRequest
from .prepare_message import SAVE_MARK
from .quoting import expression, fill, substitute

#: What the program may have run that no guard has checked.
History = Literal["nothing", "leads", "queries"]

# The server's limits come later than the client's, which gives the better error. In milliseconds.
_MARGIN = 1000
_MILLISECONDS = {"": 1, "ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
_MAX_LIMIT = 2**31 - 1
_HISTORY_CHECKS = {"leads": sql.AFTER_LEADS_BLOCK, "queries": sql.AFTER_QUERIES_BLOCK}

_IDLE_LIMIT = "'idle_in_transaction_session_timeout'"
#: Keeps the session's own idle timeout for a suspension. RESET would ignore a value that the session has set.
SAVE_IDLE_LIMIT = f"SELECT pg_catalog.set_config('gavel.idle_limit', pg_catalog.current_setting({_IDLE_LIMIT}), true)"
RESTORE_IDLE_LIMIT = (
    f"SELECT pg_catalog.set_config({_IDLE_LIMIT}, own, true) "
    "FROM pg_catalog.current_setting('gavel.idle_limit', true) AS own WHERE own <> ''"
)

_REQUIRE_SLOTS_BLOCK = (
    "BEGIN IF pg_catalog.current_setting('max_prepared_transactions') = '0' THEN "
    "RAISE USING MESSAGE = $1, ERRCODE = $2; END IF; END"
)

_local_markers = itertools.count(1)


def tag_keys(id: str) -> tuple[str, str]:
    """Returns the keys of the advisory lock by which the coordinator finds the sessions of a transaction."""
    digits = id.replace("-", "")
    log = int(digits[7:12] + digits[13:16], 16) & 0x7FFFFFFF
    return str(log), str(_to_signed(int(digits[24:], 16), 32))


def server_limit(milliseconds_left: int) -> int:
    return min(max(milliseconds_left, 1) + _MARGIN, _MAX_LIMIT)


def registered_identity(branch: Mapping[str, Any]) -> str:
    """Returns the identity of the branch's database as CHECK writes it, or "" if the coordinator has not sent it."""
    identity = branch.get("at", {}).get("identity")
    return f"{_to_signed(int(identity.get('system', 0)), 64)}/{identity.get('database', 0)}" if identity else ""


def encode_evidence(check: Sequence[str], position: str) -> dict[str, Any]:
    """Converts the results of CHECK and POSITION to the evidence of a vote."""
    xid, identity, timeline = check[:3]
    system, database = identity.split("/")
    high, low = position.split("/")
    return {
        "identity": {"system": str(int(system) % 2**64), "database": int(database)},
        "position": {"timeline": int(timeline, 16), "lsn": str(int(high, 16) << 32 | int(low, 16))},
        "xid": xid,
    }


def _to_signed(number: int, bits: int) -> int:
    return number - (number >> (bits - 1) << bits)


class Statements:
    """The statements of one branch. They follow the changes of its enlistment."""

    def __init__(self, scope: Scope, enlistment: Enlistment) -> None:
        self._scope, self.enlistment, self._isolation = scope, enlistment, enlistment.isolation
        #: The value of gavel.branch. It identifies the database transaction, and never changes.
        self.marker = enlistment.name or f"local.{next(_local_markers)}"

    @property
    def read_only(self) -> bool:
        return self.enlistment.read_only

    @property
    def needs_mark(self) -> bool:
        return self.enlistment.needs_mark

    @property
    def registered(self) -> str:
        return registered_identity(self.enlistment.description)

    @property
    def finisher(self) -> str:
        return self._get_owner("finisher")

    @property
    def owner(self) -> str:
        return self._get_owner("role")

    @property
    def tag(self) -> str:
        """As the session's application_name, it stands in for the advisory lock of `set_guard`."""
        return f"gavel {self._scope.id}"

    def raise_fences(self) -> list[str]:
        """Returns a whole transaction, after its BEGIN, that raises the tokens of the locks."""
        return [
            sql.RAISE_MODES,
            fill(sql.RAISE_SETTINGS, str(self._milliseconds_left()), self._scope.locks[0].log),
            *self._for_each_lock(sql.RAISE_FENCE),
            sql.HOUSEKEEPING,
            "COMMIT",
        ]

    def modes(self) -> list[str]:
        level = [f"SET TRANSACTION ISOLATION LEVEL {self._isolation.upper()}"] if self._isolation else []
        return [*level, "SET TRANSACTION READ ONLY"] if self.read_only else level

    def set_guard(self, application: str | None = None, history: History = "queries") -> list[str]:
        """Returns the statements that mark and guard the branch. They take its snapshot, and return its level.

        `application` is the name that the tag has replaced. It comes back, unless the program has set another.
        """
        statements = [sql.DECLARE_GUARD]
        if history != "nothing" and not self.read_only:
            statements.insert(0, f"DO $${_HISTORY_CHECKS[history]}$$")
        if application is not None:
            statements.append(fill(sql.RESTORE_APPLICATION, self.tag, application))
        if self._scope.can_suspend and self._scope.id and application is None:
            statements.append(SAVE_IDLE_LIMIT)
        statements.append(self.open())
        if self._scope.locks:  # The tag and the time limit must cover a wait for a fence.
            statements += [*self._for_each_lock(sql.CHECK_FENCE), "SHOW transaction_isolation"]
        return statements

    def open(self) -> str:
        """Returns the statement that sets the marker, the time limits and, with an id, the tag."""
        limit = f"{server_limit(self._milliseconds_left())}ms"
        if not self._scope.id:
            return fill(sql.OPEN_UNTAGGED, self.marker, limit)
        return fill(sql.OPEN, self.marker, limit, *tag_keys(self._scope.id))

    def reopen(self) -> str:
        """Is `open` after a suspension. It must not mark another transaction that has replaced the branch."""
        return f"DO $${fill(sql.CHECK_MARKER_BLOCK, self.marker)}$$; {self.open()}"

    def set_tag(self) -> str:
        return fill(sql.TAG, *tag_keys(self._scope.id))

    def set_marker(self) -> str:
        return fill(sql.SET_MARKER, self.marker)

    def limit_idle_time(self, shown: str) -> str:
        """Returns a statement that sets the idle timeout without a snapshot. `shown` is the session's value."""
        return fill(sql.SET_IDLE_LIMIT, self.limit_timeout(shown))

    def limit_timeout(self, shown: str) -> str:
        """Returns a timeout as SHOW writes it, or the branch's limit if that is shorter, in milliseconds."""
        unit = shown.lstrip("0123456789")
        current, limit = int(shown.removesuffix(unit)) * _MILLISECONDS[unit], server_limit(self._milliseconds_left())
        return str(min(current or limit, limit))

    def run_triggers(self, *, needs_tag: bool) -> list[str]:
        return [self.set_tag(), sql.RUN_TRIGGERS] if needs_tag else [sql.RUN_TRIGGERS]

    def prepare(self, *, needs_tag: bool = False) -> PrepareRequest:
        setup = self.run_triggers(needs_tag=needs_tag)
        mark_index = len(setup) if self.needs_mark else None
        if self.needs_mark:
            setup.append(SAVE_MARK)
        if owner := self.owner:
            setup.append(fill(sql.SET_OWNER, owner))
        arguments = (self.marker, self.registered, self.finisher)
        return PrepareRequest(setup, arguments, fill(sql.PREPARE, self.enlistment.name), mark_index)

    def begin_manually(self) -> list[str]:
        return [*self.modes(), *map(str, self.set_guard())]

    def prepare_manually(self) -> list[str]:
        """Returns statements for the program to run. They work after `set_guard` and after `mark`."""
        if self.read_only:
            return ["ROLLBACK"]
        request = self.prepare()
        check = f"DO $${fill(sql.CHECK_BLOCK, *request.check_arguments)}$$"
        slots = [self._require_slots()] if self.enlistment.should_delegate else []
        # Some drivers reject subclasses of str.
        return list(map(str, [*slots, *request.setup, check, request.statement]))

    def explain_prepare(self, cause: str) -> str:
        resource = self.enlistment.description["resource"]
        return f"{resource} is the delegate, but this transaction must prepare it, because {cause}"

    def _require_slots(self) -> str:
        """The program gets the server's error unchanged, so the server must give the advice."""
        message = f"{self.explain_prepare('the program prepares it')}: {sql.NO_SLOTS_ADVICE}"
        return f"DO $${fill(_REQUIRE_SLOTS_BLOCK, message, sql.STATE_NO_SLOTS)}$$"

    def _get_owner(self, field: str) -> str:
        return str((self.enlistment.description.get("owner") or {}).get(field, ""))

    def _for_each_lock(self, template: str) -> list[str]:
        return [substitute(template, expression(lock.name), str(lock.token)) for lock in self._scope.locks]

    def _milliseconds_left(self) -> int:
        return max(int((self._scope.deadline - time.monotonic()) * 1000), 1)
