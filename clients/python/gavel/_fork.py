"""Resets the state that the child of a fork must not inherit."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable
from typing import Any


class ProcessMutex:
    """A reentrant mutex that each process creates at its first use. An inherited mutex may be held."""

    def __init__(self) -> None:
        self._mutexes: dict[int, threading.RLock] = {}

    def get(self) -> threading.RLock:
        return self._mutexes.setdefault(os.getpid(), threading.RLock())


#: The child calls the method `reset` of each of these objects.
resettables: weakref.WeakSet[Any] = weakref.WeakSet()
_resets: list[Callable[[], None]] = []
_process = os.getpid()
_mutex = ProcessMutex()


def register_reset(reset: Callable[[], None]) -> None:
    _resets.append(reset)


def reset_if_forked() -> None:
    """Must precede a use of such state. A server that forks in C may skip the hooks of os.register_at_fork."""
    global _process  # noqa: PLW0603
    if (current := os.getpid()) == _process:
        return
    with _mutex.get():
        if current != _process:
            for reset in [*_resets, *(target.reset for target in resettables)]:
                reset()
            _process = current


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_if_forked)
