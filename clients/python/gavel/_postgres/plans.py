"""Cached plans for the queries of a branch.

A message of several statements cannot have parameters, but it can have EXECUTE. Poolers do not track SQL-level PREPARE,
so only a direct connection uses it. If a plan is missing, the connection uses the full texts from then on.
"""

from __future__ import annotations

import functools
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TypeVar

from .._branch.driver import Status
from .._errors import is_from_function, sqlstate
from .branch_sql import CHECK, RECHECK
from .driver import PostgresDriver, PrepareRequest, Row, SendMessage
from .quoting import Filled, fill, literal

T = TypeVar("T")

# A connection that lives for only a few transactions would not gain from preparing.
_MIN_USES = 5
_UNKNOWN_STATEMENT = "26000"
_SAVEPOINT, _UNDO = "SAVEPOINT gavel_plans", "ROLLBACK TO gavel_plans"


def is_missing_plan(error: Exception) -> bool:
    return sqlstate(error) == _UNKNOWN_STATEMENT and not is_from_function(error)


def _create_name() -> str:
    return f"gavel_{secrets.token_hex(6)}"


@functools.cache
def _wrap_check(wrapper: str, check: str) -> str:
    return wrapper.format(check)


class PlanCache:
    """The prepared statements of one connection."""

    def __init__(self) -> None:
        self.is_enabled = True
        #: The last opening has run a plan, which shows that the session had its plans then.
        self.was_used = False
        # The backend's process id, once the connection is known to be direct.
        self._pid = ""
        # The name of each prepared template.
        self._templates: dict[str, str] = {}
        # How often each template has run without a plan.
        self._uses: Counter[str] = Counter()
        # The registered identity that CHECK has last accepted.
        self._verified: str | None = None

    async def open_branch(
        self, driver: PostgresDriver, statements: Sequence[str], send: Callable[[Sequence[str]], Awaitable[T]]
    ) -> T:
        """Sends the statements of `set_guard`. It uses a plan only if the branch can begin again without it."""
        last, opening, self.was_used = statements[-1], None, False
        if isinstance(last, Filled) and driver.status() is Status.IDLE:
            opening = self._build_execute(last.template, last.literals)
        try:
            result = await send([*statements[:-1], opening or last])
        except Exception as error:
            if not (opening and is_missing_plan(error)):
                raise
            self.disable()
            await driver.undo_begin()
            return await send(statements)
        self.was_used = opening is not None
        if self.is_enabled and self._uses:
            await self._prepare_due(driver)
        return result

    def rewrite(self, template: str) -> str:
        """Returns an EXECUTE if a statement without parameters is prepared, or else the statement."""
        return self._build_execute(template, ()) or template

    async def send_with_check(
        self,
        request: PrepareRequest,
        send: Callable[[list[str]], Awaitable[T]],
        wrapper: str = "{}",
        *,
        has_plans: bool = False,
    ) -> T:
        """Calls `send` with the statements up to the check, which is within `wrapper`. `send` appends the rest.

        `has_plans` promises that the program has not deallocated the plans.
        """
        first, arguments = request.setup, request.check_arguments
        is_verified, self._verified = self._verified == arguments[1], None
        template = _wrap_check(wrapper, RECHECK if arguments[1] else CHECK)
        if (check := self._build_execute(template, map(literal, (*arguments, self._pid)))) and is_verified:
            try:
                result = await send([*first, check] if has_plans else [*first, _SAVEPOINT, check])
                self._verified = arguments[1]
                return result
            except Exception as error:
                if has_plans or not is_missing_plan(error):
                    raise
                self.disable()
                first = [_UNDO]
        result = await send([*first, fill(_wrap_check(wrapper, CHECK), *request.check_arguments, "")])
        self._verified = arguments[1]
        return result

    async def send_planned(self, first: list[str], last: Filled, send: SendMessage) -> tuple[Row, bool]:
        """Calls `send` with the statements. Returns its result, and whether the last statement has run a plan."""
        if planned := self._build_execute(last.template, last.literals):
            is_safe = self._is_known_intact()
            try:
                return await send([*first, planned] if is_safe else [*first, _SAVEPOINT, planned]), True
            except Exception as error:
                if is_safe or not is_missing_plan(error):
                    raise
                self.disable()
                first = [_UNDO]
        return await send([*first, last]), False

    async def prepare_and_send(self, statement: Filled, send: SendMessage) -> Row:
        """Calls `send` with a statement, which that message prepares if necessary. It must follow the run of a plan."""
        template, arguments = statement.template, ", ".join(statement.literals)
        if name := self._find_name(template):
            return await send([f"EXECUTE {name}({arguments})"])
        name = _create_name()
        row = await send([f"PREPARE {name} AS {template}", f"EXECUTE {name}({arguments})"])
        self._store_name(template, name)
        return row

    def forget_identity(self) -> None:
        """Makes the next check run in full, without a plan."""
        self._verified = None

    def disable(self) -> None:
        self.is_enabled = False

    def _is_known_intact(self) -> bool:
        """Reports whether the session certainly has the plans that `_find_name` returns."""
        return False

    def _find_name(self, template: str) -> str | None:
        return self._templates.get(template)

    def _store_name(self, template: str, name: str) -> None:
        self._templates[template] = name

    def _is_due(self, uses: int) -> bool:
        return uses >= _MIN_USES

    def _build_execute(self, template: str, literals: Iterable[str]) -> str | None:
        if self.is_enabled and (name := self._find_name(template)):
            arguments = ", ".join(literals)
            return f"EXECUTE {name}({arguments})" if arguments else f"EXECUTE {name}"
        self._uses[template] += 1
        return None

    async def _prepare_due(self, driver: PostgresDriver) -> None:
        due = {text: _create_name() for text, uses in self._uses.items() if self._is_due(uses)}
        if not due:
            return
        pid = driver.get_announced_pid()  # A pooler invents it.
        if await driver.execute([f"SELECT WHERE pg_catalog.pg_backend_pid() = {pid}"]) != "SELECT 1":
            self.disable()
            return
        self._pid = str(pid)
        await driver.execute([f"PREPARE {name} AS {template}" for template, name in due.items()])
        for template, name in due.items():
            self._store_name(template, name)
            del self._uses[template]
