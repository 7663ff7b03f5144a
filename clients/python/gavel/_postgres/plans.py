"""Cached plans for the queries of a branch.

A message of several statements cannot have parameters, but it can have EXECUTE. Poolers do not track SQL-level PREPARE,
so only a direct connection uses it. If a plan is missing, the connection uses the full texts from then on.
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence

from .._errors import is_from_function, sqlstate
from .driver import Driver, PrepareRequest, Status
from .quoting import Filled, literal

# A connection that lives for only a few transactions would not gain from preparing.
_MIN_USES = 5
_UNKNOWN_STATEMENT = "26000"


def is_missing_plan(error: Exception) -> bool:
    return sqlstate(error) == _UNKNOWN_STATEMENT and not is_from_function(error)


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
        self, driver: Driver, statements: Sequence[str], send: Callable[[Sequence[str]], Awaitable[bool]]
    ) -> bool:
        """Sends the statements of `Driver.set_guard`. It uses a plan only if the branch can begin again without it."""
        last, opening, self.was_used = statements[-1], None, False
        if isinstance(last, Filled) and driver.status() is Status.IDLE:
            opening = self._build_execute(last.template, last.literals)
        try:
            keeps_snapshot = await send([*statements[:-1], opening or last])
        except Exception as error:
            if not (opening and is_missing_plan(error)):
                raise
            self.disable()
            await driver.undo_begin()
            return await send(statements)
        self.was_used = opening is not None
        if self.is_enabled and self._uses:
            await self._prepare_due(driver)
        return keeps_snapshot

    def rewrite(self, template: str) -> str:
        """Returns an EXECUTE if a statement without parameters is prepared, or else the statement."""
        return self._build_execute(template, ()) or template

    def build_check(self, template: str, request: PrepareRequest) -> str | None:
        """Returns an EXECUTE of a template with the parameters of CHECK, or None if the template is not prepared."""
        arguments = request.check_arguments
        verified = self._pid if self._verified == arguments[1] else ""
        return self._build_execute(template, map(literal, (*arguments, verified)))

    def record_check(self, request: PrepareRequest) -> None:
        """Records that the statement of `build_check` has succeeded."""
        self._verified = request.check_arguments[1]

    def disable(self) -> None:
        self.is_enabled = False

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

    async def _prepare_due(self, driver: Driver) -> None:
        due = {text: f"gavel_{secrets.token_hex(6)}" for text, uses in self._uses.items() if self._is_due(uses)}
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
