"""The protocol is written once, as coroutines. These functions run it with and without an event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar, cast

T = TypeVar("T")


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that only makes blocking calls, and so never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    coroutine.close()
    raise AssertionError("a blocking transaction has waited for an event loop")


def new_future() -> Future[Any]:
    """Returns a future that the cancellation of a waiting task does not cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def start_thread(function: Callable[..., T], *args: Any) -> Future[T]:
    """Calls a function in a new thread.

    A pool would not do: calls that wait for a lock or a slot could take all workers from the commits that free them.
    """
    future = new_future()

    def call() -> None:
        try:
            future.set_result(function(*args))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=call, name="gavel", daemon=True).start()
    return future


async def run_to_end(coroutine: Coroutine[Any, Any, None], on_cancel: Callable[[], object]) -> None:
    """Runs a coroutine to its end even if the caller is cancelled, and passes the cancellation on afterwards."""
    task = asyncio.ensure_future(coroutine)
    cancelled = None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as error:
            cancelled = error
            on_cancel()
    if cancelled is not None and not task.cancelled():
        raise cancelled from task.exception()
    task.result()
