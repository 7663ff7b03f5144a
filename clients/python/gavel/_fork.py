"""Resets the state that the child of a fork must not inherit."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

_resets: list[Callable[[], None]] = []
_process = os.getpid()
# Each process has its own mutex, because an inherited mutex may be held.
_mutexes: dict[int, threading.Lock] = {}


def register_reset(reset: Callable[[], None]) -> None:
    _resets.append(reset)


def reset_if_forked() -> None:
    """Must precede a use of such state. A server that forks in C may skip the hooks of os.register_at_fork."""
    global _process  # noqa: PLW0603
    if (current := os.getpid()) == _process:
        return
    with _mutexes.setdefault(current, threading.Lock()):
        if current != _process:
            for reset in _resets:
                reset()
            _process = current


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_if_forked)
