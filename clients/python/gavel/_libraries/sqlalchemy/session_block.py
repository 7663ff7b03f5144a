"""Gavel's session class within a block. The session's commits are provisional until the block has its outcome."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable
from typing import Any

from sqlalchemy import util
from sqlalchemy.orm import Session, make_transient

from ..._branch.branch import Branch, WriteDetector
from ..._core.adapter import Adapter
from ..._errors import Aborted
from ..._scope import Claim, Scope
from .adapters import ConnectionAdapter, has_changes
from .pools import run_from_library

ROLLED_BACK = "a session has rolled back within the block: use begin_nested() to undo only a part of the work"
SHARED_SAVEPOINT = "a rollback to a savepoint would undo the work of another session: use one session in a savepoint"
_CLOSED = "a session was closed within the block after it had sent changes: call its commit() first"


class BlockSession(Adapter):
    """One session in one block. It has no branch, because all sessions share the block's connections."""

    def __init__(self, session: Session, scope: Scope) -> None:
        self.session = session
        self.scope = scope
        #: The session may have sent changes since its last commit().
        self.has_written = False
        #: The session's listeners have yet to learn the outcome of a commit().
        self.awaits_outcome = False
        #: For each connection: the postponed check of the session's latest queries. See `finish_checks`.
        self.open_checks: dict[object, WriteDetector] = {}
        #: The views of the session's transactions. Each may be a weak key that a listener needs at the block's commit.
        self.views: list[object] = []
        self._writes = 0
        self._claim: Claim | None = None
        # The objects that earlier commits have inserted, with the attributes that those commits have expired.
        self._inserted: list[tuple[object, dict[str, Any]]] = []
        # The states of the objects that earlier commits have updated or deleted.
        self._updated: weakref.WeakSet[Any] = weakref.WeakSet()
        self._deleted: weakref.WeakSet[Any] = weakref.WeakSet()

    @classmethod
    def begin(cls, session: Session, scope: Scope) -> BlockSession:
        """Records that the session begins a transaction. After the block's end, its statements are refused."""
        known = (a for a in scope.owner.adapters if isinstance(a, cls) and a.session is session)
        adapter = next(known, None) or cls(session, scope)
        if scope.open:
            adapter._claim = Claim(scope, session)
            scope.owner.add_adapter(adapter)
        return adapter

    def record_write(self) -> None:
        if not self.scope.owner.options.read_only:
            self.has_written = True
            self._writes += 1
            while self.open_checks:
                self.open_checks.popitem()[1].stop()

    def check_writes(self, connection: object, detector: WriteDetector) -> None:
        """Records the writes since the detector's last poll: now, or before other code uses the connection."""

        def finish_before_other_code() -> None:
            if not getattr(self.session, "_gavel_watch", None):
                self._finish_check(connection)

        self.open_checks[connection] = detector
        if not detector.postpone(finish_before_other_code):
            self._finish_check(connection)

    def finish_checks(self) -> None:
        """Must come before a use of `has_written`."""
        for connection in list(self.open_checks):
            self._finish_check(connection)

    def _finish_check(self, connection: object) -> None:
        detector = self.open_checks.pop(connection, None)
        if detector and run_from_library(detector.poll(), self.scope.asynchronous):
            self.record_write()

    def count_other_writes(self) -> int:
        others = self._list_others()
        for other in others:
            other.finish_checks()
        return sum(other._writes for other in others)

    def needs_write_check(self) -> bool:
        """Reports whether a query could write, and that write could change the result of close() or of a savepoint."""
        if not self.scope.open or self.scope.owner.options.read_only:
            return False
        return not self.has_written or any(other.session.in_nested_transaction() for other in self._list_others())

    def _list_others(self) -> list[BlockSession]:
        return [a for a in self.scope.owner.adapters if isinstance(a, BlockSession) and a is not self]

    def record_commit(self, inserted: Iterable[Any], updated: Iterable[Any], deleted: Iterable[Any]) -> None:
        self.finish_checks()
        self.has_written, self.awaits_outcome = False, True
        self._inserted += [(state.object, dict(state.dict)) for state in inserted if state.object is not None]
        self._updated.update(updated)
        self._deleted.update(deleted)

    def record_end(self) -> None:
        claim, self._claim = self._claim, None
        if claim:
            claim.release()
        self.finish_checks()
        if self.has_written:
            self.scope.fail(_CLOSED, reason="ROLLED_BACK_BY_CLIENT")

    async def attach(self, scope: Scope, resource: str, bind: object) -> Branch:
        raise AssertionError("only the connections of the session join")

    async def flush(self) -> bool:
        if self._claim is None:
            return False
        await self._call_library(self.session.commit)
        return True

    def native_error(self, aborted: Aborted) -> Exception | None:
        connections = (a for a in self.scope.owner.adapters if isinstance(a, ConnectionAdapter))
        return next((connection.native_error(aborted) for connection in connections), None)

    def has_late_changes(self) -> bool:
        self.finish_checks()
        return self._claim is not None and (self.has_written or has_changes(self.session))

    async def release(self, committed: bool) -> None:
        if not self.scope.may_have_committed:
            await self._call_library(self._roll_back)
        elif not (committed or self.scope.is_part):
            self.session.expire_all()

    def _roll_back(self) -> None:
        """A retry must insert the same objects again, and must not see the values of the failed attempt."""
        for state in list(self._deleted):
            if (instance := state.object) is not None:
                key = state.key
                make_transient(instance)  # No other public function clears the mark of the deletion.
                state.key = key
        for state in list(self._updated):
            if state.detached:  # Its session is closed, so expire_all() would miss it.
                state._expire(state.dict, set())
        for instance, attributes in self._inserted:
            make_transient(instance)
            vars(instance).update(attributes)
        if self._claim:
            Session.rollback(self.session)
        if not self.session.in_transaction():  # Otherwise the session has gone on outside the block.
            self.session.expire_all()
        if self.awaits_outcome:
            self.session.dispatch.after_rollback(self.session)

    async def after_commit(self) -> None:
        if self.awaits_outcome:
            await self.after_remote_outcome(True)

    def has_outcome_hooks(self) -> bool:
        return self.awaits_outcome and bool(self.session.dispatch.after_commit or self.session.dispatch.after_rollback)

    async def after_remote_outcome(self, committed: bool) -> None:
        events = self.session.dispatch
        await self._call_library(events.after_commit if committed else events.after_rollback, self.session)

    async def _call_library(self, function: Callable[..., None], *args: Any) -> None:
        await util.greenlet_spawn(function, *args) if self.scope.asynchronous else function(*args)
