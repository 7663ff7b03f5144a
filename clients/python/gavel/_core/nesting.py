"""A transaction block within another one. It joins the outer block."""

from __future__ import annotations

import inspect
import threading
from typing import get_args

from .._branch.enlistment import Isolation
from .._branch.helpers import Helper
from .._scope import current_scope
from .commit import Committer
from .options import Options

_LEVELS = get_args(Isolation)


def find_outer(options: Options) -> Committer | None:
    """Returns the transaction that a new block must join, if any. Raises if the block cannot join it."""
    scope = current_scope()
    if scope is None or options.separate:
        return None
    scope.check()
    outer: Committer = scope.owner
    if outer.options.registry is not options.registry:
        raise ValueError("the enclosing transaction belongs to another client: use that client, or pass separate=True")
    if scope.is_part and options.has_snapshots:
        raise ValueError(f"a called service cannot have global_isolation={options.global_isolation!r}")
    outer.options.check_inner(options.global_isolation, options.read_only)
    if _rank_isolation(options) > _rank_isolation(outer.options):
        raise ValueError(f"the enclosing block is not {options.isolation}: give the option to the outermost block")
    return outer


def refuse_discarded_context(options: Options) -> None:
    """Raises if a worker of AnyIO only enters a context manager, as for a blocking dependency of FastAPI.

    The worker then discards its copy of the context, so the handler's blocks would commit separately.
    """
    worker = type(threading.current_thread())
    if options.separate or not worker.__module__.startswith("anyio."):
        return
    frame = inspect.currentframe()
    while frame and frame.f_back:
        if frame.f_code.co_name == "__enter__" and frame.f_back.f_globals.get("__name__") == worker.__module__:
            raise RuntimeError(
                "the handler could not join a block that a blocking dependency opens: open the block in the handler, "
                "yield a gavel.sqlalchemy.Session without a block, or pass separate=True if it ends before the yield"
            )
        frame = frame.f_back


def _rank_isolation(options: Options) -> int:
    return _LEVELS.index(options.isolation or "read committed")


class InnerBlock:
    """A block that has joined. It has no savepoint, so its failure is the failure of the whole transaction."""

    def __init__(self, outer: Committer) -> None:
        self._scope = outer.scope
        self._scope.inner_blocks.append(self)
        self._helper = Helper(self._scope)
        self._helper.enclose()

    async def complete(self, *, asynchronous: bool) -> None:
        if self not in self._scope.inner_blocks:
            return
        try:
            await self._scope.owner.complete_inner_block(asynchronous)
        except BaseException as error:
            self.end(error)
            raise
        self.end(None)

    def end(self, error: BaseException | None) -> None:
        scope = self._scope
        if self not in scope.inner_blocks:
            return
        try:
            if error is None:
                scope.check(is_work=False)
            elif not scope.has_failed():
                scope.fail(f"an inner block raised {type(error).__name__}", cause=error)
        finally:
            scope.inner_blocks.remove(self)
            self._helper.end()

    def roll_back(self, reason: str) -> None:
        self.end(self._scope.fail(reason or "an inner block rolled back", reason="ROLLED_BACK_BY_CLIENT"))
