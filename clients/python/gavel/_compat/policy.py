"""Inner blocks commit separately, and a join takes over the transaction of a library's enclosing block."""

from __future__ import annotations

import functools
from typing import Any

from .._core.adapter import Adapter
from .._errors import log
from .._libraries.find_adapter import SESSION_CLASSES
from .._libraries.find_driver import find_driver, is_django, is_instance, is_sqlalchemy, unwrap
from .._policy import Policy
from .._scope import Scope
from .drivers import DjangoAdapter, PsycopgAdapter


class LegacyPolicy(Policy):
    is_ambient = False
    joins_within_outer_block = True
    adds_native_classes = False
    manages_django = False

    def note_nesting(self) -> None:
        warn_of_nesting()

    def note_takeover(self) -> None:
        warn_of_takeover()

    def find_adapter(self, target: Any, scope: Scope, bind: object) -> Adapter | None:
        if is_sqlalchemy(target, *SESSION_CLASSES):
            from .sqlalchemy import LegacySessionAdapter

            return LegacySessionAdapter.find(target, scope)
        if bind is not None:
            return None
        if is_sqlalchemy(target, "Connection", "AsyncConnection"):
            from .sqlalchemy import LegacyConnectionAdapter

            return LegacyConnectionAdapter(target, scope)
        if is_django(target):
            return DjangoAdapter(target)
        if scope.allows_takeover and is_instance(unwrap(target), "psycopg", "Connection", "AsyncConnection"):
            return PsycopgAdapter(find_driver(target))
        return None


@functools.cache
def warn_of_nesting() -> None:
    log.warning(
        "a transaction within another one commits separately, even if the outer one rolls back: call client.register "
        "to make it join, or pass separate=True"
    )


@functools.cache
def warn_of_takeover() -> None:
    log.warning(
        "join has taken over an open transaction, so an outer block cannot roll its work back: join first, or call "
        "client.register to refuse such a join"
    )
