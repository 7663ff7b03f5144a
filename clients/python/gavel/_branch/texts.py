"""The SQL that the public API builds without a connection. Only PostgreSQL has these features."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from .._scope import Scope
from .enlistment import Enlistment


class ManualStatements(Protocol):
    """The statements of a branch that the program runs itself."""

    def begin_manually(self) -> list[str]: ...

    def prepare_manually(self) -> list[str]: ...


class Texts(NamedTuple):
    create_statements: Callable[[Scope, Enlistment], ManualStatements]
    #: Takes topic, payload, key and headers.
    insert_message: Callable[[str, bytes | str, str, Mapping[str, str] | None], str]
    #: Reports whether an error shows that those statements have made a COMMIT fail.
    is_stray_commit: Callable[[BaseException], bool]
