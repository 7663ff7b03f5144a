"""The protocol is written once, as coroutines. These functions run it with and without an event loop."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import queue
import types
from collections.abc import Callable, Coroutine, Generator, Sequence
from concurrent.futures import Future
from typing import Any, TypeVar, cast

from ._fork import register_reset, reset_if_forked
from ._threads import start_thread

T = TypeVar("T")

# How long an idle worker thread waits for another call, in seconds.
_WORKER_IDLE_TIMEOUT = 1.0
# The queues of the idle workers. A caller that removes a queue owns its worker.
_idle_workers: list[queue.SimpleQueue[Callable[[], None]]] = []
register_reset(_idle_workers.clear)


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that only makes blocking calls, and so never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    coroutine.close()
    raise AssertionError("a blocking transaction has waited for an event loop")


def run_interleaved(coroutines: Sequence[Coroutine[Any, Any, None]]) -> None:
    """Runs blocking coroutines in turn, switching at each `pause`. Their requests overlap without threads."""
    pending = [(contextvars.copy_context(), coroutine) for coroutine in coroutines]
    try:
        while pending:
            context, coroutine = pending[0]
            with contextlib.suppress(StopIteration):
                context.run(coroutine.send, None)
                pending.append(pending[0])
            del pending[0]
    finally:
        for context, coroutine in pending:
            context.run(coroutine.close)


@types.coroutine
def pause() -> Generator[None, None, None]:
    """Lets the other coroutines of `run_interleaved` run."""
    yield


def bind_context(function: Callable[..., T]) -> Callable[..., T]:
    """Gives a function the caller's context variables for a call in another thread. A token function may read them."""
    return functools.partial(contextvars.copy_context().run, function)


def run_in_thread(function: Callable[..., T], *args: Any) -> Future[T]:
    """Calls a function in an idle or new worker thread.

    The pool has no fixed size: calls that wait for a lock could take all workers from the commits that free the lock.
    """
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()  # Cancelling a waiting task must not cancel the future.

    def call() -> None:
        try:
            future.set_result(function(*args))
        except BaseException as error:
            future.set_exception(error)

    reset_if_forked()
    try:
        calls = _idle_workers.pop()
    except IndexError:
        calls = queue.SimpleQueue()
        start_thread("gavel", _run_worker, calls)
    calls.put(call)
    return future


def _run_worker(calls: queue.SimpleQueue[Callable[[], None]]) -> None:
    while True:
        try:
            calls.get(timeout=_WORKER_IDLE_TIMEOUT)()
            _idle_workers.append(calls)
        except queue.Empty:
            with contextlib.suppress(ValueError):  # A caller has just taken this worker.
                _idle_workers.remove(calls)
                return


async def run_to_end(coroutine: Coroutine[Any, Any, T], on_cancel: Callable[[], object]) -> T:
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
    return task.result()
