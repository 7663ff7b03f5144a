"""Admits the statements of a branch while its transaction has helpers."""

from __future__ import annotations

import contextlib

from .branch import Branch
from .helpers import Helper
from .turns import Request


async def admit_statement(
    branch: Branch, session: Helper | None, text: str, *, parameters: object = None, is_within_driver: bool = False
) -> contextlib.ExitStack:
    """Waits for the turns of a text, and for the connection. Returns the block in which the text must be sent.

    `is_within_driver` says that the library's call has begun. A library for asyncio may then hold a mutex that the
    owner of the branch's mutex waits for, so only the library keeps its calls apart.
    """
    scope, mutex, turns = branch.scope, branch.connection_mutex, branch.turns
    if mutex.is_own():  # An enclosing call has been admitted.
        return contextlib.ExitStack()
    needs_mutex = not (is_within_driver and scope.asynchronous)
    pause = branch.driver.pause_call if is_within_driver else contextlib.AsyncExitStack

    async def lock() -> contextlib.AbstractContextManager[None]:
        if needs_mutex and not mutex.try_acquire():
            async with pause():
                await mutex.acquire()
        return mutex if needs_mutex else contextlib.nullcontext()

    scope.check()
    if branch.is_catalog_due():
        with await lock():
            async with contextlib.AsyncExitStack() if is_within_driver else branch.driver.exclude_calls():
                await branch.refresh_catalog(text)
    effects = branch.find_effects(text)
    with contextlib.ExitStack() as stack:
        request = Request(scope, session, effects, text, parameters)
        stack.callback(turns.withdraw, request)
        turns.submit(request)
        if not request.grant.done():
            async with pause():
                await turns.wait(request)
        stack.enter_context(await lock())
        turns.start(request)
        branch.check_session(session, text)
        return stack.pop_all()
