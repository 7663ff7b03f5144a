"""Refuses the versions of a library that gavel cannot guard."""

from __future__ import annotations

import functools
import inspect
import re
import sys
from collections.abc import Callable, Sequence
from types import FrameType

_LIBRARIES = ("psycopg.", "sqlalchemy.", "gavel.", "django.db.", "psycopg_pool.")


def is_called_by_program(caller: FrameType | None) -> bool:
    """Reports whether a frame is outside the libraries whose use of a connection gavel knows."""
    while caller and caller.f_code.co_name == "__getattr__":  # A pool's proxy forwards its caller's access.
        caller = caller.f_back
    return caller is None or not caller.f_globals.get("__name__", "").startswith(_LIBRARIES)


@functools.cache
def require_version(library: str, version: str, minimum: str) -> None:
    """Refuses a library that is too old."""
    found, needed = ([int(number) for number in re.findall(r"\d+", text)] for text in (version, minimum))
    if found < needed:
        raise TypeError(f"{library} {version} is too old: install {library} {minimum} or newer")


class PrivateNames:
    """The undocumented attributes that gavel uses on one kind of object. A release may remove them without notice.

    "method(a, b)" also requires parameters with those names. The code that uses an `optional` name handles its absence.
    """

    def __init__(self, library: str, *names: str, optional: Sequence[str] = ()) -> None:
        self.library = library
        self.required = {name: tuple(parameters) for name, *parameters in (re.findall(r"\w+", n) for n in names)}
        self.optional = optional
        self._is_checked = False

    def require_once(self, target: object) -> None:
        """Is `require` for a kind of object that each transaction creates."""
        if not self._is_checked:
            self.require(target)
            self._is_checked = True

    def require(self, target: object) -> None:
        """Raises TypeError, with the library's name and version, if the target lacks a required name."""
        for name, parameters in self.required.items():
            if not hasattr(target, name):
                raise self._create_refusal(name)
            if parameters and not _has_parameters(getattr(target, name), parameters):
                raise self._create_refusal(f"{name}({', '.join(parameters)})")

    def _create_refusal(self, name: str) -> TypeError:
        version = sys.modules[self.library.lower()].__version__
        return TypeError(
            f"{self.library} {version} is not supported, because it lacks {name}: update gavel, or install an "
            f"earlier version of {self.library}"
        )


@functools.lru_cache
def _has_parameters(function: Callable[..., object], names: tuple[str, ...]) -> bool:
    return set(names) <= inspect.signature(function).parameters.keys()
