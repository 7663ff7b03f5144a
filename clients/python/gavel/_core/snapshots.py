"""A transaction whose branches import the coordinator's snapshots. docs/internals/serializable.md has the design."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import Any

from .._branch.barrier import fail_isolation
from .._branch.branch import Branch
from .._branch.enlistment import Enlistment
from .._errors import Aborted, Error, log
from .._tasks import bind_context, run_in_thread, run_to_end
from .._transport.coordinators import Timeouts
from .._transport.responses import CallError, seconds
from .adapter import Adapter
from .commit import Committer

# In seconds. The coordinator answers OpenSnapshots within 6 seconds, after the callers that came earlier.
_OPEN_TIMEOUT, _RELEASE_TIMEOUT = 15.0, 2.0


class SnapshotCommitter(Committer):
    """begin ─▶ connect the registered pools ─▶ OpenSnapshots ─▶ import ─▶ ReleaseSnapshots ─▶ the block.

    The connections come first, so no lease lasts while a pool is exhausted. A database without a registered pool
    imports at its join. The test mode has the same refusals, but no snapshots.
    """

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._names = sorted(set(self.request.resources))
        self._is_connecting = False
        self._snapshot_lease = ""
        # The snapshots that no branch has imported yet, by resource.
        self._snapshots: dict[str, dict[str, str]] = {}

    @property
    def _needs_marks(self) -> bool:
        return self.options.global_isolation == "serializable" and not self.options.read_only

    async def begin(self) -> None:
        scope, sources, level = self.scope, self.options.registry.sources, self.options.global_isolation
        pooled = [name for name in self._names if name in sources and sources[name].asynchronous == scope.asynchronous]
        if not self._names:
            raise ValueError(f"global_isolation={level!r} needs the names of all databases: pass them to the block")
        if scope.locks and pooled != self._names:  # The snapshots must follow the commits of the last holder.
            raise ValueError(f"under a lock, global_isolation={level!r} needs client.register for each database")
        await super().begin()
        if scope.is_test_mode:
            return
        try:
            await self._open_branches(pooled)
        except BaseException as error:
            self.active = False
            rollback = self.rollback("the transaction could not start on its snapshots", error=error)
            await (run_to_end(rollback, lambda: None) if scope.asynchronous else rollback)
            if isinstance(error, Aborted):
                raise self.add_native_class(error) from error.__cause__
            raise

    async def _open_branches(self, pooled: list[str]) -> None:
        self._is_connecting = True
        for resource in pooled:
            await self.join_registered(resource)
        self._is_connecting = False
        await self.scope.call(self._open_snapshots)
        await self._begin_branches(self._list_branches())

    def _open_snapshots(self) -> None:
        scope, level = self.scope, self.options.global_isolation.upper().replace(" ", "_")
        if level == "SERIALIZABLE" and self.options.read_only:
            level = "SERIALIZABLE_READ_ONLY"
        left = max(scope.deadline - time.monotonic(), 0.001)
        request = {"resources": self._names, "level": f"SNAPSHOT_LEVEL_{level}", "timeout": seconds(left)}
        limit = min(left, scope.connect_timeout)
        timeouts = Timeouts(_OPEN_TIMEOUT, limit, limit, scope.deadline)
        try:
            response = scope.coordinators.call("OpenSnapshots", request, timeouts)
        except CallError as failure:
            raise fail_isolation(scope, failure, "the snapshots were not opened") from failure.__cause__
        self._snapshot_lease, self._snapshots = response["lease"], dict(zip(self._names, response["snapshots"]))
        if not scope.open:  # The task was cancelled during the call.
            self._release_snapshots()

    async def _attach_adapter(self, adapter: Adapter, resource: str, bind: object) -> None:
        scope = self.scope
        if scope.is_test_mode:
            await super()._attach_adapter(adapter, resource, bind)
            return
        with self._watch_join(resource):
            enlistment = await self._enlist_resource(resource, can_be_plain=False)
            with self._watch_connect(resource):
                branch = await adapter.attach(scope, resource, bind)
            await branch.before_snapshot(enlistment)
        if not self._is_connecting:
            await self._begin_branches([branch])

    async def _begin_branches(self, branches: list[Branch]) -> None:
        for branch in branches:
            with self._watch_join(branch.resource):
                await branch.import_snapshot(self._snapshots[branch.resource])
            del self._snapshots[branch.resource]
        if not self._snapshots:
            self._release_snapshots()
        for branch in branches:
            with self._watch_join(branch.resource):
                await self._joined[branch.resource].after_begin()

    @contextlib.contextmanager
    def _watch_join(self, resource: str) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if not isinstance(error, Aborted) or not self.scope.has_failed():
                self._fail_join(error, resource)
            raise

    async def _enlist_resource(self, resource: str, *, can_be_plain: bool) -> Enlistment:
        if resource not in self._names:
            raise self._refuse_use(f"{resource}, which has no snapshot: name it in the outermost block")
        enlistment = await super()._enlist_resource(resource, can_be_plain=can_be_plain)
        if enlistment.read_only and self._needs_marks:
            raise self._refuse_use(f"the read-only resource {resource}, whose reads cannot be validated")
        enlistment.needs_mark = self._needs_marks
        if self.options.read_only:
            enlistment.restrict_to_reads()
        return enlistment

    async def enlist_manual(self, resource: str, *, preparing: bool = False) -> Enlistment:
        raise self._refuse_use("a branch that the program prepares: use tx.join")

    async def begin_call(self) -> None:
        raise self._refuse_use("another service: send the request within gavel.detached()")

    def _refuse_use(self, what: str) -> Error:
        why = f"global_isolation={self.options.global_isolation!r} cannot include {what}"
        return self.scope.fail(why, reason="ROLLED_BACK_BY_CLIENT")

    async def release(self) -> None:
        await super().release()
        self._release_snapshots()

    def _release_snapshots(self) -> None:
        lease, self._snapshot_lease = self._snapshot_lease, ""
        if lease:
            with _log_failed_release():
                run_in_thread(bind_context(self._send_release), lease)

    def _send_release(self, lease: str) -> None:
        with _log_failed_release():
            self.scope.coordinators.notify("ReleaseSnapshots", {"lease": lease}, _RELEASE_TIMEOUT)


@contextlib.contextmanager
def _log_failed_release() -> Iterator[None]:
    try:
        yield
    except (CallError, RuntimeError) as error:  # A process that exits cannot start a thread.
        log.debug("the snapshots stay open until their lease expires: %s", error)
