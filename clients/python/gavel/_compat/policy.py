"""Inner blocks commit separately, and a join takes over the transaction of a library's enclosing block."""

from __future__ import annotations

from typing import Any

from .._core.adapter import Adapter
from .._errors import warn_once
from .._libraries.find_adapter import SESSION_CLASSES
from .._libraries.find_driver import find_driver, is_django, is_instance, is_sqlalchemy, unwrap
from .._policy import Policy
from .._scope import Scope
from .takeover import DjangoAdapter, PsycopgAdapter


class LegacyPolicy(Policy):
    is_ambient = False
    adds_native_classes = False
    manages_django = False

    def note_nesting(self) -> None:
        warn_once(
            "a transaction within another one commits separately, even if the outer one rolls back: use gavel.connect "
            "to make it join, or pass separate=True"
        )

    def note_takeover(self) -> None:
        warn_once(
            "join has taken over an open transaction, so an outer block cannot roll its work back: join first, or use "
            "gavel.connect to refuse such a join"
        )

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
