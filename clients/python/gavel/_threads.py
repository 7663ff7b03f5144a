"""Starts all threads of this package, and keeps gevent from switching greenlets where that could block the process."""

from __future__ import annotations

import _thread
import contextlib
import select
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

# The id of the greenlet within `keep_thread`. Background calls get a copy of its context, and must not block.
_keeper = ContextVar("gavel_thread_keeper", default=0)


def has_greenlets() -> bool:
    """Reports whether gevent has patched the standard library."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("socket"))


@contextlib.contextmanager
def keep_thread() -> Iterator[None]:
    """Encloses a call of a greenlet that holds rows through a blocking driver.

    After a switch, another greenlet could block the only thread on those rows.
    """
    token = _keeper.set(threading.get_ident())
    try:
        yield
    finally:
        _keeper.reset(token)


def must_keep_thread() -> bool:
    return _keeper.get() == threading.get_ident()


def await_readable(descriptor: int, timeout: float | None, *, can_switch: bool = True) -> bool:
    """Reports whether a socket has become readable within some seconds. `can_switch` lets other greenlets run."""
    if not hasattr(select, "poll"):  # It is Windows. Elsewhere, select() takes no file above 1023.
        return bool(select.select([descriptor], [], [], timeout)[0])
    needs_original = not can_switch and has_greenlets()
    poll = sys.modules["gevent.monkey"].get_original("select", "poll")() if needs_original else select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(None if timeout is None else timeout * 1000))


def start_thread(name: str, function: Callable[..., object], *args: Any) -> None:
    """Starts a daemon thread, or raises RuntimeError. It never switches greenlets, so the caller may hold a mutex."""
    thread = threading.Thread(target=function, args=args, name=name, daemon=True)
    if has_greenlets():  # start() waits until the thread runs.
        _thread.start_new_thread(thread.start, ())
    else:
        thread.start()
