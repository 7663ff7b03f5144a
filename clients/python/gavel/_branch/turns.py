"""Makes concurrent helpers wait for each other. The database cannot, because a session never waits for its own locks.

clients/DESIGN.md has the rules. A statement never waits for a helper that its own task or thread has begun, or
that its context shows around it.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Iterator
from concurrent import futures
from dataclasses import dataclass, field

from .._scope import Scope
from .attempts import HeldLocks
from .effects import HIDDEN_LOCKS, TEMPORARY, Effect, Effects
from .helpers import Helper, get_flow, list_enclosing

#: How long a holder may be idle before a wait for its turn fails, and before its claim lapses, in seconds.
IDLE_LIMIT, CLAIM_LIMIT = 5.0, 1.0
# How often a waiting statement checks those limits and its transaction, in seconds.
_CHECK_INTERVAL = 0.05
# An error quotes at most this many characters of a statement.
_MAX_QUOTE = 120

_ROWS, _ADVISORY_LOCKS, _SESSION = Effect("locks"), Effect("advises"), Effect("configures")
_CLAIMS = ("changes", "cursor")


@dataclass
class _Holding:
    """What one helper has at the branch."""

    #: Each turn and claim, with the statement that has taken it.
    turns: dict[Effect, str] = field(default_factory=dict)
    #: The tables that the helper has read after its change, and the tables whose claims have lapsed.
    read: set[str] = field(default_factory=set)
    lapsed: set[str] = field(default_factory=set)
    #: After a function's claim has lapsed, another helper's function has changed unknown tables.
    is_overtaken: bool = False
    #: The statements with which a session has configured a connection to MySQL.
    configuration: tuple[str, ...] = ()
    has_written: bool = False
    locks: HeldLocks = field(default_factory=HeldLocks)


class Request:
    """One statement, from its arrival to its end."""

    def __init__(self, scope: Scope, session: Helper | None, effects: Effects, text: str, parameters: object) -> None:
        enclosing = list_enclosing(scope)
        self.parameters = parameters
        if parameters and effects.has("configures"):
            text = f"{text} with {parameters!r}"
        self.session, self.effects, self.text, self.flow = session, effects, text, get_flow(scope)
        #: The helpers that keep the statement's turns, the innermost one last.
        self.takers = [*(helper for helper in enclosing if not helper.is_session), *([session] if session else ())]
        #: Without such a helper, the statement has its turns while it runs. No locking read can then overtake it.
        self.substitute = None if self.takers else Helper(scope)
        self.takers += [self.substitute] if self.substitute else ()
        self.chain = {*enclosing, *self.takers}
        self.grant: futures.Future[None] = futures.Future()

    def passes(self, holder: Helper) -> bool:
        return holder in self.chain or holder.flow == self.flow

    def end(self) -> None:
        for helper in self.chain:
            helper.active_at = time.monotonic()
            if self in helper.running:
                helper.running.remove(self)
        if self.substitute:
            self.substitute.end()


class Turns:
    """The turns of one branch. Any thread may call the methods."""

    def __init__(self, scope: Scope, resource: str) -> None:
        self._scope, self._resource = scope, resource
        self._mutex = threading.RLock()
        self._holdings: dict[Helper, _Holding] = {}
        self._queue: list[Request] = []
        self._last_writer: Helper | None = None

    def submit(self, request: Request) -> None:
        """Grants a request now, or when its turns are free. `withdraw` must follow."""
        with self._mutex:
            if any(self._find_obstacles(request)):
                self._queue.append(request)
            else:
                self._grant(request)

    def withdraw(self, request: Request) -> None:
        with self._mutex:
            if request in self._queue:
                self._queue.remove(request)
        request.end()

    async def wait(self, request: Request) -> None:
        """Returns when a request is granted. Raises if the transaction fails first."""
        start = time.monotonic()
        grant = asyncio.wrap_future(request.grant) if self._scope.asynchronous else None
        while not request.grant.done():
            # The checks of a long queue would take the CPU from the holder.
            interval = min(_CHECK_INTERVAL * (1 + len(self._queue) // 20), CLAIM_LIMIT)
            if grant:
                await asyncio.wait([grant], timeout=interval)
            else:
                futures.wait([request.grant], interval)
            self._scope.check()
            with self._mutex:
                if not request.grant.done():
                    self._check_idle_holders(request, start)

    def start(self, request: Request) -> None:
        """Must come just before a granted statement is sent. Raises if another helper has changed its result."""
        effects, sender = request.effects, request.takers[-1]
        with self._mutex:
            for taker in request.takers:
                if holding := self._holdings.get(taker):
                    self._check_claims(holding, request)
            self._record_overtaking(request)
            self._check_configuration(request)
            self._check_attempt(request)
            own = self._holdings.get(sender)
            if own and sender.is_session:
                own.locks.record(effects, request.text, request.parameters)
            if effects.has("recalls") and own and own.has_written and self._has_other_writer(sender):
                raise self._fail(
                    f"{_quote(request.text)} could return the value of another helper, which has written since: "
                    "use RETURNING, or the result of the INSERT"
                )
            if own and effects.written:
                own.has_written, self._last_writer = True, sender
        sender.lock_count += effects.has("locks", "advises", "constraints", "cursor")
        if request.session and own and own.turns:
            request.session.enclose()

    def _has_other_writer(self, sender: Helper) -> bool:
        """Reports whether the last write is another helper's. The inner blocks of one task or thread count as one."""
        writer = self._last_writer or sender
        return writer is not sender and (sender.is_session or writer.is_session or writer.flow != sender.flow)

    def _grant(self, request: Request) -> None:
        taken = _list_turns(request)
        for helper in request.chain:
            helper.running.append(request)
        for taker in request.takers:
            if taker.scope and (taken or request.effects.written):
                if taker not in self._holdings:
                    self._holdings[taker] = _Holding()
                    taker.releases.append(self._release)
                holding = self._holdings[taker]
                for turn in taken - {_SESSION}:
                    holding.turns.setdefault(turn, request.text[:_MAX_QUOTE])
                if _SESSION in taken and taker.is_session:
                    holding.turns[_SESSION] = request.text[:_MAX_QUOTE]
                    holding.configuration += (request.text,)
        request.grant.set_result(None)

    def _release(self, helper: Helper) -> None:
        with self._mutex:
            del self._holdings[helper]
            self._grant_waiting()

    def _grant_waiting(self) -> None:
        for request in list(self._queue):
            if not any(self._find_obstacles(request)):
                self._queue.remove(request)
                self._grant(request)

    def _find_obstacles(self, request: Request) -> Iterator[tuple[Helper, Effect]]:
        """Yields each turn that a request must wait for, after its holder."""
        for holder, holding in self._holdings.items():
            if not request.passes(holder):
                for turn in holding.turns:
                    if self._differs(request, holding) if turn == _SESSION else _needs_turn(request.effects, turn):
                        yield holder, turn

    def _differs(self, request: Request, other: _Holding) -> bool:
        """Reports whether another session's configuration is not the request's. A listener gives all the same one."""
        holding = self._holdings.get(request.takers[-1])
        own, theirs = holding.configuration if holding else (), other.configuration
        if request.effects.has("configures"):
            return (*own, request.text) != theirs[: len(own) + 1]
        return theirs != own[: len(theirs)]

    def _check_idle_holders(self, request: Request, start: float) -> None:
        has_lapsed = False
        for holder, turn in list(self._find_obstacles(request)):
            holding = self._holdings[holder]
            idle_time = 0 if holder.running else time.monotonic() - max(start, holder.active_at)
            if turn.kind in _CLAIMS and idle_time >= CLAIM_LIMIT:
                del holding.turns[turn]
                holding.lapsed |= {turn.name} if turn.kind == "changes" else set()
                has_lapsed = True
            elif idle_time >= IDLE_LIMIT:
                raise self._fail(
                    f"{_quote(request.text)} waits for the helper that has sent {_quote(holding.turns[turn])}, and "
                    f"that helper has sent nothing for {IDLE_LIMIT:g} seconds: end it before you wait for other helpers"
                )
        if has_lapsed:
            self._grant_waiting()

    def _record_overtaking(self, request: Request) -> None:
        """A function's claim names no table, so the changes after its lapse show which tables it has lost."""
        for holder, holding in self._holdings.items():
            if "" in holding.lapsed and not request.passes(holder):
                tables = request.effects.list_names("changes")
                holding.lapsed |= tables
                holding.is_overtaken |= "" in tables

    def _check_claims(self, holding: _Holding, request: Request) -> None:
        effects = request.effects
        if holding.is_overtaken and ("from" in effects.words or effects.written & holding.read):
            raise self._fail_stale_read(request, "rows")
        claimed = {*holding.lapsed, *(turn.name for turn in holding.turns if turn.kind == "changes")}
        for table in effects.words if "" in claimed else effects.words & claimed:
            if table not in effects.written:
                holding.read.add(table)
            if table in holding.lapsed and table in holding.read:
                raise self._fail_stale_read(request, f"rows of {table}")
            if "returning" in effects.words:
                holding.read.add(table)

    def _check_configuration(self, request: Request) -> None:
        """A session cannot wait for a holder that it passes, and would get that holder's configuration."""
        if request.session and not request.effects.has("configures"):
            for holder, holding in self._holdings.items():
                if holding.configuration and request.passes(holder) and self._differs(request, holding):
                    raise self._fail(
                        f"{_quote(request.text)} would run after {_quote(holding.turns[_SESSION])} of another open "
                        "session, because all sessions share one connection: end that session first"
                    )

    def _check_attempt(self, request: Request) -> None:
        """A statement that passes a session would get that session's locks, instead of skipping them or failing."""
        if request.effects.has("locks", "advises"):
            for holder, holding in self._holdings.items():
                is_other = holder is not request.session
                if is_other and holding.locks.may_defeat(request.effects, request.text, request.parameters):
                    raise self._fail(
                        f"{_quote(request.text)} would not notice the locks of another open session, because all "
                        "sessions share one connection: end that session first, or send the statement through it"
                    )

    def _fail_stale_read(self, request: Request, rows: str) -> Exception:
        return self._fail(
            f"{_quote(request.text)} may depend on {rows} that another helper has changed while this helper was idle: "
            "lock the rows with SELECT … FOR UPDATE first"
        )

    def _fail(self, why: str) -> Exception:
        return self._scope.fail(why, resource=self._resource)


def _list_turns(request: Request) -> set[Effect]:
    """Returns the turns and claims that a statement takes."""
    turns = set()
    for effect in request.effects.found:
        if effect.kind in ("locks", "constraints", *TEMPORARY):
            turns.add(_ROWS)
        elif effect.kind == "advises":
            turns.add(_ADVISORY_LOCKS)
        elif effect.kind in (*_CLAIMS, "configures"):
            turns.add(effect)
    return turns


def _needs_turn(effects: Effects, turn: Effect) -> bool:
    if turn == _ROWS:
        return effects.has("locks", "constraints", "changes", *TEMPORARY)
    if turn == _ADVISORY_LOCKS:
        return effects.has("advises")
    if turn.kind == "cursor":
        return turn in effects.found
    # The table is unknown inside a function.
    has_name = not turn.name or turn.name in effects.words or Effect("changes") in effects.found
    return HIDDEN_LOCKS in effects.found or (has_name and effects.has("locks", "changes"))


def _quote(text: str) -> str:
    return repr(" ".join(text[:_MAX_QUOTE].split()))
