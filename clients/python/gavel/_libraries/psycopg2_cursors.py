"""The cursors of psycopg2 whose statements pass the guard, and the mark that reveals other calls.

A *strict* call always passes the guard. A *lenient* call is one that a plain connection would hide. It passes the guard
only while its connection is in a transaction of gavel, because programs rely on such calls elsewhere.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from psycopg2 import Error, extensions, sql

from .._branch.driver import unjoined_checks
from .._core.native_errors import combine_errors
from .._errors import Aborted
from .._postgres.flagged import SET_FLAG, FlaggedBranch
from .._postgres.guard import Guard, Kind, intercept, note_hidden_reads
from .._postgres.opening import QUERY_STARTS, Lead, list_executions, read_lead
from .._scope import get_claim_by_id, list_entered
from .._tasks import run_blocking

# libpq keeps the text of a connection's last error until its next call. That is the only trace of a hidden statement.
_MARK = "gavel's mark"

# The server's errors quote a line, so the program's text has a separate one.
_PREFIX = f"{SET_FLAG};\n"
_BYTES_PREFIX = _PREFIX.encode()
_BYTES_QUERY_STARTS = tuple(start.encode() for start in QUERY_STARTS)
# A prefix would hide the error of an empty text, and pg_hint_plan reads a hint only at the start of a message.
_ALLOWS_PREFIX = re.compile(r"(?:\s|/\*[^*+][^*]*\*/|--[^\n]*\n)*[\w(]")

#: Returns a connection's `status`, which gavel's connection classes override.
get_library_status: Callable[[Any], int] = vars(extensions.connection)["status"].__get__
_get_sent_query: Callable[[Any], bytes | None] = vars(extensions.cursor)["query"].__get__


def set_mark(connection: Any) -> None:
    """Causes an error within libpq. Nothing is sent."""
    try:  # noqa: SIM105 (each statement would pay three more calls)
        extensions.encrypt_password(b"", b"", connection, _MARK)
    except Error:
        pass


def lacks_mark(connection: Any) -> bool:
    return _MARK not in (connection.info.error_message or "")


def find_own_claim(connection: Any) -> Any:
    """Returns the claim on a connection, before a call that gavel sees.

    Django's ordinary transaction has no claim before its first cursor, and would take the call for a hidden one. The
    call therefore adopts that transaction.
    """
    if get_claim_by_id(id(connection)) is None and (entered := list_entered()):
        scope = entered[-1]
        is_in_block = not connection.autocommit or get_library_status(connection) == extensions.STATUS_BEGIN
        if is_in_block and scope.is_ordinary and scope.adopt:
            scope.adopt()
    return get_claim_by_id(id(connection))


def call_guarded(
    connection: Any,
    call: Callable[[], Any],
    kind: Kind = Kind.STATEMENT,
    *,
    lead: Callable[[], Lead] = Lead,
    cursor: Any = None,
    query: object = None,
    is_strict: bool = True,
) -> Any:
    """Makes a call of the library under the guard."""

    async def send() -> Any:
        return call()

    def read_tag(_: object) -> str | None:
        return getattr(cursor, "statusmessage", None)

    claim: Any = get_claim_by_id(id(connection)) or find_own_claim(connection)
    if not is_strict and (claim is None or _can_bypass(claim, kind)):
        return call()
    try:
        return run_blocking(intercept(connection, send, kind, lead=lead, read_tag=read_tag, query=query))
    except Aborted as error:
        if is_strict:
            raise
        # On a plain connection, the server would refuse the call.
        raise combine_errors(error, claim.driver.native_error(error)) from error.__cause__


def _can_bypass(claim: Any, kind: Kind) -> bool:
    """Reports whether the guard would refuse a call that the server keeps from committing anyway.

    A refusal would also remove the connection from its pool.
    """
    if not (isinstance(claim, Guard) and (kind is not Kind.STATEMENT or claim.scope.has_failed())):
        return False
    driver: Any = claim.driver
    if not claim.is_open:
        return bool(driver.has_seal)
    return claim.has_cursor and not (claim.may_lose_marker or claim.lacks_marker or driver.may_lose_cursor)


def _read_lead(cursor: Any, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Lead:
    query = args[0] if args else kwargs.get("query", kwargs.get("sql"))
    parameters = args[1] if args[1:] else kwargs.get("vars", kwargs.get("vars_list"))
    if method == "callproc" and str(query).lower().endswith("set_config"):
        return Lead("SELECT set_config($1, $2, $3)", executions=[parameters])
    if method == "callproc":
        return Lead(f"SELECT * FROM {query}()")
    if method not in ("execute", "executemany", "copy_expert") or not query:
        return Lead()

    def render(params: Any) -> str:
        return str(cursor.mogrify(query, params).decode(extensions.encodings[cursor.connection.encoding], "replace"))

    lead = read_lead(render(None), has_placeholders=method == "executemany")
    if method == "execute" and lead.statements:
        return read_lead(render(parameters))
    lead.executions = list_executions(parameters, is_batch=method == "executemany")
    return lead


def _runs_program_code(method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    """Reports whether a call reads a file or an iterator, which may use another database during the call."""
    if method == "executemany":
        return not isinstance(args[1] if args[1:] else kwargs.get("vars_list"), (list, tuple))
    return method.startswith("copy")


def _check_sent_text(cursor: Any, claim: FlaggedBranch) -> None:
    """The branch has admitted the program's text. A parameter such as AsIs, or a cursor class, can add a COMMIT."""
    sent = (_get_sent_query(cursor) or b"").removeprefix(_BYTES_PREFIX)
    if b";" in sent or not sent.startswith(_BYTES_QUERY_STARTS):
        text = sent.decode(extensions.encodings[cursor.connection.encoding], "replace")
        if Lead(text).ends_transaction:
            claim.scope.note_hazard(claim.resource)


def _check_each_execution(cursor: Any, claim: FlaggedBranch, executions: Iterable[Any]) -> Iterator[Any]:
    for parameters in executions:
        yield parameters
        _check_sent_text(cursor, claim)


def _derive_checking_class(base: Any) -> type:
    """The program's cursor class may skip super(), and call the library's class directly."""
    flagging: Any = type(base.__name__, (base, _FlaggingCursor), {})

    def execute(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return flagging.execute(self, *args, **kwargs)
        finally:
            if type(claim := get_claim_by_id(id(self.connection))) is FlaggedBranch:
                _check_sent_text(self, claim)

    return type(base.__name__, (flagging,), {"execute": execute})


class _FlaggingCursor(extensions.cursor):
    """Comes last among a cursor's classes, so tracers and loggers do not see the flag."""

    __slots__ = ()

    def execute(self, query: Any, vars: Any = None) -> None:
        claim = get_claim_by_id(id(self.connection))
        if type(claim) is not FlaggedBranch:
            return super().execute(query, vars)
        if not (claim.has_flag or claim.has_begun) and self.name is None:
            text = query.as_string(self) if type(query) is not str and isinstance(query, sql.Composable) else query
            if isinstance(text, str) and (text.startswith(QUERY_STARTS) or _ALLOWS_PREFIX.match(text)):
                query, claim.has_flag = _PREFIX + text, True
            elif isinstance(text, bytes) and _ALLOWS_PREFIX.match(text.decode("latin-1")):
                query, claim.has_flag = _BYTES_PREFIX + text, True
        try:
            return super().execute(query, vars)
        except Exception:
            claim.has_flag &= claim.driver.has_library_transaction()  # A cursor class may retry an unsent text.
            raise
        finally:
            _check_sent_text(self, claim)

    def executemany(self, query: Any, vars_list: Any) -> None:
        claim = get_claim_by_id(id(self.connection))
        if type(claim) is not FlaggedBranch:
            return super().executemany(query, vars_list)
        try:
            return super().executemany(query, _check_each_execution(self, claim, vars_list))
        except BaseException:
            _check_sent_text(self, claim)
            raise

    @property
    def query(self) -> bytes | None:
        sent = _get_sent_query(self)
        return sent and sent.removeprefix(_BYTES_PREFIX)


def _keep_mark(base: Any, name: str) -> Callable[..., Any]:
    """Returns a method that removes libpq's mark although it cannot end a transaction."""

    def method(self: Any, *args: Any, **kwargs: Any) -> Any:
        if name != "mogrify" and type(claim := get_claim_by_id(id(self.connection))) is FlaggedBranch:
            with claim.mutex:  # After a hidden COMMIT, the call would fail the transaction and prevent the proof.
                claim.check_hidden_calls()
        had_mark = not lacks_mark(self.connection)
        try:
            return getattr(base, name)(self, *args, **kwargs)
        finally:
            if had_mark:
                set_mark(self.connection)

    return method


def _guard_method(base: Any, name: str) -> Callable[..., Any]:
    def method(self: Any, *args: Any, **kwargs: Any) -> Any:
        connection = self.connection
        if self.name:
            note_hidden_reads(connection)
        if type(claim := get_claim_by_id(id(connection))) is FlaggedBranch and _runs_program_code(name, args, kwargs):
            claim.scope.is_ordinary = False  # The call adopts it first.
        call = functools.partial(getattr(base, name), self, *args, **kwargs)
        lead = functools.partial(_read_lead, self, name, args, kwargs)
        query = args[0] if args else None
        return call_guarded(connection, call, lead=lead, cursor=self, query=query, is_strict=self._gavel_is_strict)

    return method


def _guard_execute(base: Any) -> Callable[..., Any]:
    intercept_execute = _guard_method(base, "execute")

    def execute(self: Any, *args: Any, **kwargs: Any) -> Any:
        """Most calls need no guard, and skip the coroutines of `intercept`."""
        connection = self.connection
        claim, entered = get_claim_by_id(id(connection)), list_entered()
        if claim is None and not entered and connection not in unjoined_checks:
            return base.execute(self, *args, **kwargs)
        if type(claim) is FlaggedBranch and args and (not entered or entered == (claim.scope,)):
            with claim.mutex:
                if claim.admit_query(args[0]):
                    try:
                        result = base.execute(self, *args, **kwargs)
                    except BaseException as error:
                        claim.record_failure(None, error)
                        raise
                    claim.record_success(None, None if claim.has_written or args[0][0] == "S" else self.statusmessage)
                    return result
        return intercept_execute(self, *args, **kwargs)

    return execute


def _derive_cursor_class(base: Any, is_strict: bool, is_named: bool = False) -> type:
    """Returns a subclass of a cursor class, whose statements pass the guard. A strict class stays strict."""
    methods: dict[str, Any] = {}
    if not issubclass(base, _FlaggingCursor):
        base = _FlaggingCursor if base is extensions.cursor else _derive_checking_class(base)
        names = "executemany", "callproc", "copy_from", "copy_to", "copy_expert"
        methods = {name: _guard_method(base, name) for name in names}
        methods.update(execute=_guard_execute(base), mogrify=_keep_mark(base, "mogrify"), _gavel_is_strict=is_strict)
    elif is_strict and not base._gavel_is_strict:
        methods["_gavel_is_strict"] = True
    if is_named:
        methods.update({name: _keep_mark(base, name) for name in ("fetchone", "fetchmany", "fetchall", "close")})
    return type("cursor" if base is _FlaggingCursor else base.__name__, (base,), methods) if methods else base


guard_cursors: Callable[..., type] = functools.lru_cache(maxsize=256)(_derive_cursor_class)
