"""Ends a local setting with its own transaction, although that transaction shares the session with others.

Before each statement, the session gets the values that the statement's transaction expects. "Settings" in
clients/DESIGN.md has the algorithm. A connection may be busy after a text, so the values that a text has left
are read before the next statement. No statement of this module takes the snapshot before the program would.
"""

from __future__ import annotations

import contextlib
import itertools
import re
import threading
import weakref
from collections import ChainMap
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, MutableMapping, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, NamedTuple, TypeVar

from .._branch.effects import TEMPORARY, Effect, Effects
from .._errors import sqlstate
from .._tasks import run_blocking
from . import branch_sql as sql
from .assignments import Assignment, find_assignments, fold_case
from .branch import PostgresBranch, run_before_call
from .catalog import Catalog, fetch_rows
from .driver import PostgresDriver
from .effects import scan_postgres
from .guard import Send, fixture_settings
from .opening import Lead
from .quoting import fill, literal, substitute

T = TypeVar("T")

# These settings determine who may change the others. The first one resets the second.
_IDENTITY = ("session_authorization", "role")
_UNREADABLE = re.compile(sql.UNREADABLE_STATE_PATTERN)
_TIMEOUT = re.compile(sql.TIMEOUT_SETTING_PATTERN)
_LIST = re.compile(sql.LIST_SETTING_PATTERN)
_LIST_ITEM = re.compile(sql.LIST_ITEM_PATTERN)

_sender: ContextVar[Sender | None] = ContextVar("gavel_settings_sender", default=None)
# The borrowers of a driver in the current task or thread, the latest one last.
_borrowers: ContextVar[tuple[weakref.ref[Sender], ...]] = ContextVar("gavel_settings_borrowers", default=())
_is_own_call = ContextVar("gavel_settings_call", default=False)
# Two threads may begin the first sessions of a block.
_creation_mutex = threading.Lock()


class _Change(NamedTuple):
    """What a rollback to a savepoint needs to undo an assignment."""

    #: The value that the sender had before.
    previous: str
    #: Each map that the assignment has changed, with the value that it had.
    replaced: list[tuple[MutableMapping[str, str], str]]


class _Text(NamedTuple):
    """A text whose values have not been read."""

    sender: Sender
    assignments: list[Assignment]
    #: If the text may have changed other settings too: the values that the untracked ones had.
    watched: dict[str, str] | None


class Sender:
    """A transaction that sends statements on a shared session."""

    def __init__(self, settings: LocalSettings, values: ChainMap[str, str], *, is_session: bool = False) -> None:
        self.settings = settings
        self.is_session = is_session
        #: The session-wide values of a session.
        self.lasting: dict[str, str] = {}
        #: The tracked part of the identity with which the transaction has first used each temporary table.
        self.identities: dict[str, dict[str, str]] = {}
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
        """Until the transaction ends, it is the sender of the program's calls on the driver's own connection."""
        self.settings.borrower = self
        earlier = (sender for sender in _list_borrowers() if sender is not self)
        _borrowers.set(tuple(map(weakref.ref, (*earlier, self))))
        self.settings.prepare_hidden_calls(self)

    def end(self, *, committed: bool = True) -> None:
        """The next statement restores the values."""
        self.settings.end_sender(self, committed=committed)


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
        self._unread: _Text | None = None
        # psycopg2 lets another thread's statement run between two calls. The drivers for asyncio need no mutex.
        self._mutex = contextlib.nullcontext() if driver.asynchronous else threading.RLock()
        #: Stands for all code outside inner transactions.
        self.outer = self.borrower = Sender(self, ChainMap(self._base))
        # In a test, the last open one of these transactions takes the place of `outer`.
        self._test_transactions: list[Sender] = []
        self._test_block: Sender | None = None
        # The open transactions of gavel's session class.
        self._sessions: list[Sender] = []
        # The sessions whose session-wide values have yet to pass to the block, each with the sessions that were open.
        self._released: list[tuple[Sender, list[Sender]]] = []
        # The session-wide values that the pool's listeners have left.
        self._pooled: dict[str, str] = {}
        self._is_checking_out = False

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
        """Begins the transaction of a session."""
        sender = Sender(self, (self._test_block or self.outer).values.new_child(), is_session=True)
        with self._mutex:
            self._sessions.append(sender)
        return sender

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

    async def run(self, send: Send[T], lead: Callable[[], Lead] | None) -> T:
        """Makes a call of the program with the values of its sender."""
        if _is_own_call.get():
            return await send()
        with self._mutex:
            unread = await self._prepare_text(self._find_sender(), lead() if lead else None)
            result = await send()
            self._unread = unread or self._unread
            return result

    @contextlib.asynccontextmanager
    async def fetch(self, sender: Sender, query: str, executions: Sequence[object]) -> AsyncIterator[None]:
        """Encloses a fetch from a stream. The server runs the query only now, and the guard may not see the call."""
        with self._mutex:
            unread = None
            if find_assignments(query, executions) or self._find_effects(query).has("sets"):
                unread = await self._prepare_text(self._resolve(sender), Lead(query, executions=executions))
            else:
                self.prepare_hidden_calls(sender)
            yield
            self._unread = unread or self._unread

    async def _prepare_text(self, sender: Sender, text: Lead | None) -> _Text | None:
        """Gives the session the sender's values. Returns what must be read if the text succeeds."""
        is_private = sender.is_session or self._is_checking_out
        is_inner = is_private or sender is not self.outer
        assignments = find_assignments(text.text, text.executions) if text else []
        effects = await self._admit_text(sender, text.text) if text and text.text else Effects()
        # Such statements as SET and LOCK TABLE run no code.
        may_set = bool(text and text.has_query and effects.has("sets")) or any(not name for _, name in assignments)
        scopes = ("local", "session") if is_private else ("local",) if is_inner else ()
        names = [name for scope, name in assignments if scope in scopes and name != "*"]
        if names or self._needs_switch(sender.values):
            may_continue = not (text and text.text) and not self._driver.has_hidden_fetches
            await self._interpose(partial(self._switch, sender.values, names), may_continue=may_continue)
        # The text may set a savepoint and then fail. Its values belong to the transaction in that case too.
        sender.values.update({name: sender.values[name] for name in names if name in self._base})
        for table in effects.list_names(*TEMPORARY):
            sender.identities.setdefault(table, {key: sender.values[key] for key in _IDENTITY if key in self._base})
        watched: dict[str, str] = {}
        if text and may_set and is_inner:
            await self._interpose(partial(self._read_watched, text, watched))
        if watched or (self._base and (may_set or assignments)):
            return _Text(sender, assignments, watched if may_set else None)
        return None

    def _find_sender(self) -> Sender:
        candidates = _sender.get(), *reversed(_list_borrowers())
        return self._resolve(next((given for given in candidates if given and given.settings is self), self.borrower))

    def _find_effects(self, text: str) -> Effects:
        return self._branch.find_effects(text) if self._branch else scan_postgres(text)

    async def _admit_text(self, sender: Sender, text: str) -> Effects:
        """Records what the sender's commit must end."""
        if (branch := self._branch) and sender.is_session:
            await branch.refresh_catalog(text)
        effects = self._find_effects(text)
        if branch:
            branch.catalog.record_names(text, effects)
            if leftovers := branch.cleanup.admit(sender if sender.is_session else None, text, effects):
                await self._interpose(partial(branch.cleanup.run, leftovers))
        return effects

    async def clean_up(self, sender: Sender) -> None:
        """Ends what the COMMIT of a session would end, apart from settings. The session's last role may lack the
        permission for a temporary table, so each table has the role that has first used it.
        """
        if not ((branch := self._branch) and (effects := branch.cleanup.remove_user(sender))):
            return

        def get_identity(effect: Effect) -> dict[str, str] | None:
            return sender.identities.get(effect.name) if effect.kind in TEMPORARY else None

        with await branch.connection_mutex.acquire(), self._mutex:
            for identity, group in itertools.groupby(effects, get_identity):
                outer = {key: self._base[key] for key in _IDENTITY if key in self._base and identity is not None}
                await self._interpose(partial(self._switch, ChainMap(identity or {}, outer, sender.values)))
                await self._interpose(partial(branch.cleanup.run, list(group)))

    @contextlib.asynccontextmanager
    async def check_out(self, sender: Sender) -> AsyncIterator[None]:
        """Encloses the pool's listeners. They find the values that their last run has left, as on a real connection."""
        with self._mutex:
            if self._unread:
                await self._interpose(self._record_text)
            self._pass_values()
            if sender is self.outer:
                self._fix_values(self._pooled, self._sessions)
            sender.values.update(self._pooled)
            self._is_checking_out = True
        try:
            yield
        finally:
            with self._mutex:
                try:
                    if self._unread:
                        await self._interpose(self._record_text)
                finally:
                    self._is_checking_out = False

    def end_sender(self, sender: Sender, *, committed: bool) -> None:
        with self._mutex:
            sender.is_open = False
            if sender in self._sessions:
                self._sessions.remove(sender)
                if committed and (sender.lasting or (self._unread and self._unread.sender is sender)):
                    self._released.append((sender, list(self._sessions)))
                elif self._branch and not self._branch.is_enclosed and self._has_lasting_values(sender):
                    # No statement shows the session-wide values below the local ones, so they cannot be restored.
                    self._branch.has_stray_settings = True
        self.prepare_hidden_calls(self._find_sender() if sender is self.borrower else sender)

    def _has_lasting_values(self, sender: Sender) -> bool:
        unread = self._unread.assignments if self._unread and self._unread.sender is sender else []
        return bool(sender.lasting) or any(scope == "session" for scope, _ in unread)

    def _pass_values(self) -> None:
        """Gives the block the session-wide values of the sessions that have committed."""
        released, self._released = self._released, []
        for sender, others in released:
            self._fix_values(sender.lasting, others)
            for name, value in sender.lasting.items():
                for target in *sender.values.maps, self._pooled:
                    if name in target:
                        target[name] = value

    def _fix_values(self, names: Iterable[str], sessions: Iterable[Sender]) -> None:
        """Lets open sessions keep their values when the block's values change."""
        for session in sessions:
            session.values.update({name: session.values[name] for name in names})

    def prepare_hidden_calls(self, sender: Sender) -> None:
        """Switches at once if the driver has calls that do not pass `run`."""
        if (self._base or self._unread) and self._driver.has_hidden_fetches:
            mutex = run_blocking(self._branch.connection_mutex.acquire()) if self._branch else contextlib.nullcontext()
            with mutex, self._mutex:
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
        for state in self._base, self._pooled, self._sessions, self._released:
            state.clear()
        self._unread, self.outer.is_open = None, False

    def _resolve(self, sender: Sender) -> Sender:
        if sender.is_open and sender is not self.outer:
            return sender
        return next((other for other in reversed(self._test_transactions) if other.is_open), self.outer)

    def _needs_switch(self, values: Mapping[str, str]) -> bool:
        if self._unread or self._released:
            return True
        return any(values[name] != self._current.get(name) for name in self._base)

    async def _interpose(self, work: Send[None], *, may_continue: bool = False) -> None:
        """Is `run_before_call`. A rollback fixture's connection has no guard that would know the statements."""
        token = _is_own_call.set(True)
        try:
            if self._branch:
                await self._branch.interpose(work, may_continue=may_continue)
            else:
                await run_before_call(self._driver, work, may_continue=may_continue)
        finally:
            _is_own_call.reset(token)

    async def _switch(self, values: Mapping[str, str], new_names: Iterable[str] = ()) -> None:
        if self._unread:
            await self._record_text()
        self._pass_values()
        await self._write_values(values)
        if new_names:
            # An empty part would be a syntax error, which no savepoint of the same message can undo.
            valid = [name for name in (*new_names, "role") if all(name.split("."))]
            found = await self._read_values([name for name in valid if name not in self._base])
            self._base.update(found)
            self._current.update(found)

    async def _record_text(self) -> None:
        assert self._unread
        sender, assignments, watched = self._unread
        tracked = [found for assignment in assignments for found in self._expand_assignment(assignment)]
        scopes = {name: scope for scope, name in tracked}  # The last assignment of a name counts.
        values = await self._read_values(scopes)
        if watched is not None:
            before = {**watched, **{name: self._current.get(name, "") for name in self._base if name not in scopes}}
            after = await self._query_values([name for name in before if name not in scopes])
            for name in (name for name, value in after.items() if value != before[name]):
                self._track(sender, name, before)
                values[name], scopes[name] = after[name], "session" if self._is_checking_out else "local"
                tracked.append(Assignment(scopes[name], name))
        for scope, name in tracked:
            if scope != "rollback":
                self._setters[name] = {key: self._current[key] for key in _IDENTITY if key in self._current}
            if name in values:
                self._record_value(sender, Assignment(scopes[name], name), values[name])
            else:
                self._current.pop(name, None)
        self._unread = None

    def _track(self, sender: Sender, name: str, before: Mapping[str, str]) -> None:
        """Gives a sender its own value of a name that a text has changed without showing that."""
        for key in name, "role":
            if key in before and key not in self._base:
                self._base[key] = self._current[key] = before[key]
        sender.values[name] = sender.values[name]

    async def _read_watched(self, text: Lead, watched: dict[str, str]) -> None:
        """Adds the values of the untracked names that a text may change."""
        catalog = self._branch.catalog if self._branch else Catalog()
        names = [name for name in catalog.list_watched(text.text, text.executions) if name not in self._base]
        can_query = self._branch is None or self._branch.can_query_before(text)
        watched.update(await (self._query_values if can_query else self._read_values)(names))

    async def _query_values(self, names: list[str]) -> dict[str, str]:
        """Is `_read_values` by one query, which takes the snapshot. It defines no name."""
        if not names:
            return {}
        try:
            rows = await fetch_rows(self._driver, [sql.BEGIN_READ], fill(sql.READ_SETTINGS, " ".join(names)), 2)
        except Exception as error:
            if not _UNREADABLE.match(sqlstate(error)):
                raise
            await self._driver.execute([sql.UNDO_READ, sql.END_READ])
            halves = (names[: len(names) // 2], names[len(names) // 2 :]) if names[1:] else ()
            return {name: value for half in halves for name, value in (await self._query_values(half)).items()}
        await self._driver.execute([sql.END_READ])
        return self._remove_tag({row[0]: row[1] for row in rows})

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
            if self._is_checking_out and sender is self.outer:
                self._fix_values([name], self._sessions)
            # A session-wide value stays in the transaction's own map too. A rollback may make it local again.
            targets = [*(owners if scope == "session" else owners[:1]), self._latest]
            if scope == "session" and sender.is_session:
                targets = [
                    sender.values.maps[0],
                    self._pooled if self._is_checking_out else sender.lasting,
                    self._latest,
                ]
            elif scope == "session" and (self._is_checking_out or name in self._pooled):
                targets.append(self._pooled)
            changes.append(_Change(previous, [(target, target.get(name, self._base[name])) for target in targets]))
            for target in targets:
                target[name] = value
        elif value != previous:
            self._latest[name] = value
            _undo_changes(changes, name, value)
            owners[0][name] = value

    async def _write_values(self, values: Mapping[str, str]) -> None:
        current, statements = dict(self._current), list[str]()
        has_snapshot = not (self._branch and self._branch.opening and self._branch.opening.has_only_leads)

        def assign(name: str, value: str | None) -> None:
            if value is not None and value != current.get(name):
                if value == "" and "." in name and has_snapshot:  # An extension may have defined the name since.
                    statements.append(fill(sql.RESET_SETTING, name))
                else:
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
        return self._remove_tag(values)

    def _remove_tag(self, values: dict[str, str]) -> dict[str, str]:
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


def _list_borrowers() -> list[Sender]:
    return [sender for reference in _borrowers.get() if (sender := reference()) and sender.is_open]


def _undo_changes(changes: list[_Change], name: str, value: str) -> None:
    """Undoes the assignments since the sender last had the value that a rollback has restored."""
    start = next((at for at in reversed(range(len(changes))) if changes[at].previous == value), len(changes))
    while len(changes) > start:
        for target, replaced in changes.pop().replaced:
            target[name] = replaced


def _quote_name(name: str) -> str:
    return ".".join('"' + part.replace('"', '""') + '"' for part in name.split("."))
