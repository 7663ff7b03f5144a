"""Ends a local setting with its own transaction, although that transaction shares the session with others.

Before each statement, the session gets the values that the statement's transaction expects. "Local settings" in
docs/internals/clients.md has the algorithm. A connection may be busy after a text, so the values that a text has left
are read before the next statement. No statement of this module takes the snapshot.
"""

from __future__ import annotations

import contextlib
import re
import threading
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from contextvars import ContextVar
from functools import partial
from typing import Any, NamedTuple, TypeVar

from .._branch.driver import Status
from .._errors import sqlstate, warn_once
from .._tasks import run_blocking
from . import branch_sql as sql
from .assignments import Assignment, find_assignments, fold_case, is_plain_query
from .branch import IN_FAILED_TRANSACTION, PostgresBranch
from .driver import PostgresDriver
from .guard import Send, fixture_settings
from .opening import Lead
from .quoting import literal, substitute

T = TypeVar("T")

# These settings determine who may change the others. The first one resets the second.
_IDENTITY = ("session_authorization", "role")
_UNREADABLE = re.compile(sql.UNREADABLE_STATE_PATTERN)
_TIMEOUT = re.compile(sql.TIMEOUT_SETTING_PATTERN)
_LIST = re.compile(sql.LIST_SETTING_PATTERN)
_LIST_ITEM = re.compile(sql.LIST_ITEM_PATTERN)
_UNTRACKED = (
    "a local setting will outlive its inner transaction: its name must be a constant or a parameter, and its value "
    "must be readable"
)

_sender: ContextVar[Sender | None] = ContextVar("gavel_settings_sender", default=None)
_is_own_call = ContextVar("gavel_settings_call", default=False)
# Two threads may begin the first sessions of a block.
_creation_mutex = threading.Lock()


class _Change(NamedTuple):
    """What a rollback to a savepoint needs to undo an assignment."""

    #: The value that the sender had before.
    previous: str
    #: Each map that the assignment has changed, with the value that it had.
    replaced: list[tuple[MutableMapping[str, str], str]]


class Sender:
    """A transaction that sends statements on a shared session."""

    def __init__(self, settings: LocalSettings, values: ChainMap[str, str]) -> None:
        self.settings = settings
        #: The first map has the transaction's own values, and the last map has the session's.
        self.values = values
        self.is_open = True
        #: The transaction's assignments to each name, the last one at the end.
        self.changes: dict[str, list[_Change]] = {}

    def call(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> T:
        """Calls a function whose statements belong to the transaction."""
        token = _sender.set(self)
        try:
            return function(*args, **kwargs)
        finally:
            _sender.reset(token)

    def lend_driver(self) -> None:
        """Makes the transaction the sender of calls that the program makes on the driver's own connection."""
        self.settings.borrower = self
        self.settings.prepare_hidden_calls(self)

    def end(self) -> None:
        """The next statement restores the values."""
        self.is_open = False
        self.settings.prepare_hidden_calls(self)


class LocalSettings:
    """The settings of one session, for the time of a branch or of a rollback fixture."""

    def __init__(self, driver: PostgresDriver) -> None:
        self._driver = driver
        self._branch: PostgresBranch | None = None
        # The values outside inner transactions. Only these names are tracked.
        self._base: dict[str, str] = {}
        # The values at the server. A missing value is unknown.
        self._current: dict[str, str] = {}
        self._latest: dict[str, str] = {}
        # The identity that has last set each name, and so may set it again.
        self._setters: dict[str, dict[str, str]] = {}
        # The last text, if its values have not been read.
        self._unread: tuple[Sender, list[Assignment]] | None = None
        # psycopg2 lets another thread's statement run between two calls. The drivers for asyncio need no mutex.
        self._mutex = contextlib.nullcontext() if driver.asynchronous else threading.RLock()
        #: Stands for all code outside inner transactions.
        self.outer = self.borrower = Sender(self, ChainMap(self._base))
        # In a test, the last open one of these transactions takes the place of `outer`.
        self._test_transactions: list[Sender] = []
        self._test_block: Sender | None = None
        #: These objects stay alive until the session's transaction ends.
        self.kept: list[object] = []

    @classmethod
    def find(cls, branch: PostgresBranch) -> LocalSettings:
        """Returns the settings of a branch. They are tracked from the first call on."""
        with _creation_mutex:
            if not isinstance(branch.settings, cls):
                branch.settings = fixture_settings.get(id(branch.target)) or cls(branch.driver)
                assert isinstance(branch.settings, cls)
                branch.settings._branch = branch
                branch.settings._latest.clear()
            return branch.settings

    def begin_inner(self) -> Sender:
        return Sender(self, (self._test_block or self.outer).values.new_child())

    def begin_in_test(self) -> Sender:
        """Begins a transaction that is a savepoint of a test. Until its end, it is the default sender."""
        sender = Sender(self, self.outer.values.new_child())
        self._test_transactions = [*(other for other in self._test_transactions if other.is_open), sender]
        return sender

    def begin_test_block(self) -> None:
        """Is `begin_in_test` for the branch."""
        self._test_block = self.begin_in_test()

    async def run_as_outer(self, send: Send[T]) -> T:
        token = _sender.set(self.outer)
        try:
            return await send()
        finally:
            _sender.reset(token)

    async def run(self, send: Send[T], lead: Callable[[], Lead] | None, query: object) -> T:
        """Makes a call of the program with the values of its sender."""
        if _is_own_call.get():
            return await send()
        with self._mutex:
            if not self._base and is_plain_query(query):
                return await send()
            given = _sender.get()
            sender = self._resolve(given if given and given.settings is self else self.borrower)
            text = lead() if lead and (self._base or sender is not self.outer) else None
            assignments = find_assignments(text.text, text.executions) if text else []
            if not (assignments or self._base):
                return await send()
            names = [name for scope, name in assignments if scope == "local" and sender is not self.outer]
            if names or self._needs_switch(sender.values):
                may_continue = not (text and text.text) and not self._driver.has_hidden_fetches
                await self._interpose(partial(self._switch, sender.values, names), may_continue=may_continue)
            # The text may set a savepoint and then fail. Its values belong to the transaction in that case too.
            sender.values.update({name: sender.values[name] for name in names if name in self._base})
            result = await send()
            if not all(name in self._base for name in names):
                warn_once(_UNTRACKED)
            if assignments and self._base:
                self._unread = sender, assignments
            return result

    def prepare_hidden_calls(self, sender: Sender) -> None:
        """Switches at once if the driver has calls that do not pass `run`."""
        if self._base and self._driver.has_hidden_fetches:
            with self._mutex:
                if self._needs_switch(values := self._resolve(sender).values):
                    run_blocking(self._interpose(partial(self._switch, values)))

    async def apply_latest(self) -> None:
        """Gives deferred triggers the last value that was set for each name."""
        if self._base and self._needs_switch(values := ChainMap(self._latest, self._base)):
            await self._interpose(partial(self._switch, values))

    async def end_branch(self, *, committed: bool) -> None:
        block, self._test_block = self._test_block, None
        try:
            if block:
                block.is_open = False
                # The release of its savepoint would keep the block's values.
                if committed and self._needs_switch(values := self._resolve(self.outer).values):
                    await self._interpose(partial(self._switch, values))
        finally:
            self._branch = None
            if fixture_settings.get(id(self._driver.key)) is not self:
                self.forget()

    def forget(self) -> None:
        """Must come when the session's transaction ends. The program may keep a sender."""
        self._base.clear()
        self.kept.clear()
        self._unread = None

    def _resolve(self, sender: Sender) -> Sender:
        if sender.is_open and sender is not self.outer:
            return sender
        return next((other for other in reversed(self._test_transactions) if other.is_open), self.outer)

    def _needs_switch(self, values: Mapping[str, str]) -> bool:
        return self._unread is not None or any(values[name] != self._current.get(name) for name in self._base)

    async def _interpose(self, work: Send[None], *, may_continue: bool = False) -> None:
        """Runs statements before a call of the program. In a failed transaction, that call is a rollback or fails.

        A call that `may_continue` a stream or a COPY needs nothing on a busy connection. Before any other call, the
        connection is busy with another thread, so the statements must wait or fail.
        """
        driver, branch = self._driver, self._branch

        async def send() -> None:
            had_hidden_calls, token = driver.has_hidden_calls(), _is_own_call.set(True)
            try:
                async with driver.interpose():
                    status = driver.status()
                    if status is Status.OPEN or (status is Status.ACTIVE and not may_continue):
                        await work()
            except Exception as error:
                if sqlstate(error) != IN_FAILED_TRANSACTION:  # asyncpg does not show that a transaction has failed.
                    raise
            finally:
                _is_own_call.reset(token)
            if not had_hidden_calls:
                driver.watch_hidden_calls()

        if branch is None:
            await send()
        elif branch.is_ending or not branch.scope.has_failed():
            await branch.run_internal(send)

    async def _switch(self, values: Mapping[str, str], new_names: Iterable[str] = ()) -> None:
        if self._unread:
            await self._record_text(*self._unread)
            self._unread = None
        await self._write_values(values)
        if new_names:
            # An empty part would be a syntax error, which no savepoint of the same message can undo.
            valid = [name for name in (*new_names, "role") if all(name.split("."))]
            found = await self._read_values([name for name in valid if name not in self._base])
            self._base.update(found)
            self._current.update(found)

    async def _record_text(self, sender: Sender, assignments: list[Assignment]) -> None:
        tracked = [found for assignment in assignments for found in self._expand_assignment(assignment)]
        scopes = {name: scope for scope, name in tracked}  # The last assignment of a name counts.
        values = await self._read_values(scopes)
        for scope, name in tracked:
            if scope != "rollback":
                self._setters[name] = {key: self._current[key] for key in _IDENTITY if key in self._current}
            if name in values:
                self._record_value(sender, Assignment(scopes[name], name), values[name])
            else:
                self._current.pop(name, None)

    def _expand_assignment(self, assignment: Assignment) -> list[Assignment]:
        """Returns an assignment for each tracked name that an assignment covers. RESET ALL leaves the identity."""
        scope, name = assignment
        if name != "*":
            return [assignment] if name in self._base else []
        return [Assignment(scope, key) for key in self._base if scope == "rollback" or key not in _IDENTITY]

    def _record_value(self, sender: Sender, assignment: Assignment, value: str) -> None:
        scope, name = assignment
        self._current[name], previous = value, sender.values[name]
        owners = [own for own in sender.values.maps if name in own]
        changes = sender.changes.setdefault(name, [])
        if scope != "rollback":
            # A session-wide value stays in the transaction's own map too. A rollback may make it local again.
            targets = [*(owners if scope == "session" else owners[:1]), self._latest]
            changes.append(_Change(previous, [(target, target.get(name, self._base[name])) for target in targets]))
            for target in targets:
                target[name] = value
        elif value != previous:
            self._latest[name] = value
            _undo_changes(changes, name, value)
            owners[0][name] = value

    async def _write_values(self, values: Mapping[str, str]) -> None:
        current, statements = dict(self._current), []

        def assign(name: str, value: str | None) -> None:
            if value is not None and value != current.get(name):
                statements.append(substitute(sql.WRITE_SETTING, _quote_name(name), self._format_value(name, value)))
                current[name] = value
                if name == "session_authorization":
                    current.pop("role", None)

        for name in self._base:
            if name not in _IDENTITY and values[name] != current.get(name):
                for key in _IDENTITY:
                    assign(key, self._setters.get(name, {}).get(key, self._base.get(key)))
                assign(name, values[name])
        for key in _IDENTITY:
            assign(key, values.get(key))
        if statements:
            await self._driver.execute(statements)
            self._current = current
            if self._branch and self._branch.opening:  # A restart repeats them.
                self._branch.opening.statements += statements

    def _format_value(self, name: str, value: str) -> str:
        if _TIMEOUT.match(name) and self._branch and not self._branch.is_enclosed:
            return literal(self._branch.statements.limit_timeout(value))
        # SET would take a whole list for one item.
        items = _LIST_ITEM.finditer(value) if _LIST.match(name) else ()
        parts = [fold_case(item[0]) if item[1] is None else item[1].replace('""', '"') for item in items]
        return ", ".join(map(literal, parts or [value]))

    async def _read_values(self, names: Iterable[str]) -> dict[str, str]:
        """Omits a name that is misspelled, or that the role may not read. The program's statement reports that."""
        values: dict[str, str] = {}
        first = [sql.BEGIN_READ]
        for name in dict.fromkeys(names):
            if "." in name and name not in self._base:
                first += [substitute(sql.DEFINE_SETTING, _quote_name(name)), sql.UNDO_READ]
            try:
                (values[name],) = await self._driver.fetch([*first, substitute(sql.SHOW_SETTING, _quote_name(name))])
            except Exception as error:
                if not _UNREADABLE.match(sqlstate(error)):
                    raise
                await self._driver.execute([sql.UNDO_READ])
            first = []
        if not first:
            await self._driver.execute([sql.END_READ])
        if self._branch and "application_name" in values:
            values["application_name"] = self._branch.remove_tag(values["application_name"])
        return values


@contextlib.contextmanager
def track_fixture(driver: PostgresDriver) -> Iterator[LocalSettings]:
    """Returns the block in which transactions without a branch share a connection too."""
    settings = fixture_settings[id(driver.key)] = LocalSettings(driver)
    try:
        yield settings
    finally:
        del fixture_settings[id(driver.key)]
        settings.forget()


def _undo_changes(changes: list[_Change], name: str, value: str) -> None:
    """Undoes the assignments since the sender last had the value that a rollback has restored."""
    start = next((at for at in reversed(range(len(changes))) if changes[at].previous == value), len(changes))
    while len(changes) > start:
        for target, replaced in changes.pop().replaced:
            target[name] = replaced


def _quote_name(name: str) -> str:
    return ".".join('"' + part.replace('"', '""') + '"' for part in name.split("."))
