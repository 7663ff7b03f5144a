"""The SQL of one branch at PostgreSQL. docs/internals/clients.md explains it."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from typing import Any, Literal

from ._scope import Scope

#: An isolation level of PostgreSQL.
Isolation = Literal["read committed", "repeatable read", "serializable"]
#: What the program may have run that no guard has checked.
History = Literal["nothing", "leads", "queries"]

CURRENT_BRANCH = "pg_catalog.current_setting('gavel.branch', true)"
# A server with this role may refuse the functions of its WAL. Its timeline and position are 0.
_WITH_POSITIONS = "CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NULL THEN {} ELSE '0' END"
POSITION = "SELECT " + _WITH_POSITIONS.format("(pg_catalog.pg_current_wal_flush_lsn() - '0/0')::text")
WRITTEN = "SELECT coalesce(pg_catalog.pg_current_xact_id_if_assigned()::text, '')"
IDLE_LIMIT = "idle_in_transaction_session_timeout"
#: It has a row above READ COMMITTED. Every driver shows the command tag of a message's last statement.
KEEPS_SNAPSHOT = "SELECT WHERE pg_catalog.current_setting('transaction_isolation') !~ '^read '"
#: How many locks the program has on tables, and how many of them keep writers out.
COUNT_LOCKS = (
    "SELECT count(*)::text, count(*) FILTER (WHERE mode ~ '^(Share|ShareRowExclusive|(Access)?Exclusive)Lock')::text "
    "FROM pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation "
    "WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid() "
    "AND relnamespace::regnamespace::text <> 'gavel' AND (relation >= 16384 OR mode <> 'AccessShareLock')"
)

_GUARD = (
    "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR "
    "SELECT pg_catalog.current_setting('gavel.only_gavel_may_commit')"
)
_DURABLE = (
    "pg_catalog.set_config('synchronous_commit', CASE pg_catalog.current_setting('synchronous_commit') "
    "WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)"
)
# Strict reads do not count a commit whose number is in such an advisory lock. The session keeps the newest two.
_HOUSEKEEPING = (
    "SELECT (SELECT count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM ("
    "SELECT classid, objid FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2 "
    "AND classid::int8 >> 16 = 38805 AND pid = pg_catalog.pg_backend_pid() "
    "ORDER BY classid DESC, objid DESC OFFSET 1) AS old), "
    "pg_catalog.pg_try_advisory_lock_shared((38805 << 16) | (own >> 32)::int, own::bit(32)::int) "
    "FROM (SELECT pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own) WHERE own IS NOT NULL"
)
# The branch has written nothing, also not by way of an extension, and its COMMIT has no reason to fail.
_IS_READER = (
    f"{CURRENT_BRANCH} <> '' AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL "
    "AND pg_catalog.current_setting('transaction_isolation') <> 'serializable' "
    "AND NOT EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper) "
    "AND NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN "
    "('dblink', 'plproxy', 'pg_net', 'http', 'citus', 'pg_cron', 'pg_background', 'timescaledb')) "
    "AND NOT EXISTS (SELECT FROM pg_catalog.pg_language WHERE NOT lanpltrusted AND lanname NOT IN ('internal', 'c'))"
)
_XID = "pg_catalog.pg_current_xact_id()::text"
# A reader stays open after its vote, so a hidden call must no longer write.
_XID_OF_WRITER = (
    f"CASE WHEN {_IS_READER} THEN pg_catalog.left(pg_catalog.set_config('transaction_read_only', 'on', true), 0) "
    f"ELSE {_XID} END"
)
# The branch has an ACCESS EXCLUSIVE lock that does not come from its own DDL.
_HOLDS_TABLE = (
    "EXISTS (SELECT FROM pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation "
    "WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid() "
    "AND mode = 'AccessExclusiveLock' AND c.xmin <> pg_catalog.pg_current_xact_id()::xid)"
)
# Refuses a SERIALIZABLE branch that got its number before its snapshot.
_REFUSE_EARLY_NUMBER = (
    "IF pg_catalog.current_setting('transaction_isolation') = 'serializable' "
    "AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN "
    "IF {} THEN "
    "RAISE 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be "
    "prepared, because PostgreSQL would keep its predicate locks: lock the table "
    "IN EXCLUSIVE MODE' USING ERRCODE = 'feature_not_supported'; END IF; END IF;"
)
_CONSTRAINTS = "SET CONSTRAINTS ALL IMMEDIATE"
# The server's limits come later than the client's, which gives the better error. In milliseconds.
_MARGIN = 1000
_MILLISECONDS = {"": 1, "ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}


def literal(text: str) -> str:
    """Quotes text. No character is left that a driver could take for a parameter, whatever the session's settings."""
    if re.fullmatch(r"[\w .-]*", text, re.ASCII):
        return f"'{text}'"
    return "E'" + re.sub(r"[^\w .-]", lambda m: f"\\U{ord(m[0]):08x}", text, flags=re.ASCII) + "'"


def expression(text: str) -> str:
    """Is `literal` for any text, where SQL takes an expression. A SQL_ASCII database refuses escapes beyond ASCII."""
    if text.isascii():
        return literal(text)
    decoded = f"pg_catalog.convert_from(pg_catalog.decode('{text.encode().hex()}', 'hex'), 'UTF8')"
    # With the collation that convert_from gives it, a comparison would not use the index of a column.
    return f'({decoded} COLLATE pg_catalog."default")'


def set_application(name: str) -> str:
    """Returns a statement that names the session until the end of the transaction. It takes no snapshot."""
    return f"SET LOCAL application_name = {literal(name)}"


def _limit(setting: str, milliseconds: int) -> str:
    """Sets a timeout for the transaction, unless the session has a shorter one."""
    current = f"extract(epoch FROM pg_catalog.current_setting('{setting}')::interval) * 1000"
    return f"pg_catalog.set_config('{setting}', least(nullif({current}, 0), {milliseconds})::bigint::text, true)"


class Statements:
    """The statements of a branch, as the coordinator has described it."""

    def __init__(self, scope: Scope, branch: Mapping[str, Any], isolation: Isolation | None) -> None:
        self.number: int = branch["branch"]
        self.name: str = branch["preparedName"]
        self.read_only = bool(branch.get("readOnly"))
        owner = branch.get("owner") or {}
        self.finisher: str = owner.get("finisher", "")
        self._owner: str = owner.get("role", "")
        self._scope = scope
        #: As the session's application_name, it stands in for the advisory lock of `arm`.
        self.tag = f"gavel {scope.id}"
        self._isolation = isolation

    def raise_fences(self) -> list[str]:
        """Returns a whole transaction, after its BEGIN, that raises the tokens of the locks."""
        return [
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE",
            f"SET LOCAL lock_timeout = {self._left()}",
            "SET LOCAL synchronous_commit = on",
            f"SET LOCAL gavel.log = {literal(self._scope.locks[0].log)}",
            *(f"SELECT gavel.raise_fence({expression(lock.name)}, {lock.token})" for lock in self._scope.locks),
            _HOUSEKEEPING,
            "COMMIT",
        ]

    def modes(self) -> list[str]:
        level = [f"SET TRANSACTION ISOLATION LEVEL {self._isolation.upper()}"] if self._isolation else []
        return [*level, "SET TRANSACTION READ ONLY"] if self.read_only else level

    def arm(self, application: str | None = None, history: History = "queries") -> list[str]:
        """Returns the statements that mark and guard the branch. They take its snapshot.

        `application` is the name that the tag has replaced. It comes back, unless the program has set another.
        """
        digits = self._scope.id.replace("-", "")
        log = int(digits[7:12] + digits[13:16], 16) & 0x7FFFFFFF
        sequence = int.from_bytes(bytes.fromhex(digits[24:]), "big", signed=True)
        limit = self._left() + _MARGIN
        columns = [
            f"pg_catalog.set_config('gavel.branch', {literal(self.name)}, true)",
            _limit("statement_timeout", limit),
            _limit("idle_in_transaction_session_timeout", limit),
            f"pg_catalog.pg_advisory_xact_lock_shared({log}, '{sequence}')",
            *(f"gavel.check_fence({expression(lock.name)}, {lock.token})" for lock in self._scope.locks),
        ]
        if application is not None:
            own = f"nullif(pg_catalog.current_setting('application_name'), {literal(self.tag)})"
            columns.append(f"pg_catalog.set_config('application_name', coalesce({own}, {literal(application)}), true)")
        guard = "SELECT " + ", ".join(columns)
        if history != "nothing" and not self.read_only:
            # Before the first query, only a lock can have assigned the number.
            check = _REFUSE_EARLY_NUMBER.format("true" if history == "leads" else _HOLDS_TABLE)
            guard = f"DO $$BEGIN {check} PERFORM {', '.join(columns)}; END$$"
        return [guard, _GUARD]

    def find_lost_cursor(self) -> str:
        """Returns a query that has a row if the branch is open, and lacks the cursor of `arm`."""
        cursor = "SELECT FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard'"
        return f"SELECT WHERE {CURRENT_BRANCH} = {literal(self.name)} AND NOT EXISTS ({cursor})"

    def mark(self) -> str:
        """Returns one statement that marks the branch, without a guard and without a snapshot."""
        return "SET TRANSACTION READ ONLY" if self.read_only else self.set_name()

    def set_name(self) -> str:
        return f"SET LOCAL gavel.branch = {literal(self.name)}"

    def limit_idle_time(self, shown: str) -> str:
        """Returns a statement without a snapshot for that limit of `arm`. `shown` is the session's value."""
        unit = shown.lstrip("0123456789")
        current, limit = int(shown.removesuffix(unit)) * _MILLISECONDS[unit], self._left() + _MARGIN
        return f"SET LOCAL {IDLE_LIMIT} = {min(current or limit, limit)}"

    def collect_evidence(self) -> list[str]:
        """Returns the statements before `prepare`. The last one has the row that Branch.prepare reads.

        Its xid is "" for a reader, which is not prepared.
        """
        columns = [
            CURRENT_BRANCH,
            f"({self._can_finish()})::text",
            _XID if self._scope.locks or self._scope.is_isolated else _XID_OF_WRITER,
            "(pg_catalog.pg_control_system()).system_identifier::text",
            "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2)",
            _WITH_POSITIONS.format(
                "pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8)"
            ),
            "pg_catalog.set_config('client_min_messages', 'warning', true)",
            _DURABLE,
        ]
        return [_CONSTRAINTS, *self._take_role(), "SELECT " + ", ".join(columns)]

    def prepare(self) -> list[str]:
        return ["CLOSE gavel_guard", f"PREPARE TRANSACTION {literal(self.name)}"]

    def prepare_by_hand(self) -> list[str]:
        """Returns statements in which the server makes the checks. They work after `arm` and after `mark`."""
        if self.read_only:
            return ["ROLLBACK"]
        checks = (
            f"DO $$BEGIN IF {CURRENT_BRANCH} IS DISTINCT FROM {literal(self.name)} THEN "
            "RAISE 'a COMMIT or ROLLBACK has ended the work before' USING ERRCODE = 'GV001'; END IF; "
            f"IF NOT {self._can_finish()} THEN "
            "RAISE 'the role of the coordinator could not finish the branch' USING ERRCODE = '42501'; END IF; "
            "IF EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard') THEN "
            f"EXECUTE 'CLOSE gavel_guard'; END IF; PERFORM {_DURABLE}; END$$"
        )
        return [_CONSTRAINTS, *self._take_role(), checks, f"PREPARE TRANSACTION {literal(self.name)}"]

    def _take_role(self) -> list[str]:
        return [f"SELECT pg_catalog.set_config('role', {literal(self._owner)}, true)"] if self._owner else []

    def _can_finish(self) -> str:
        if not self.finisher:
            return "true"
        right = "CASE WHEN pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END"
        return f"pg_catalog.pg_has_role({literal(self.finisher)}, current_user, {right})"

    def _left(self) -> int:
        return max(int((self._scope.deadline - time.monotonic()) * 1000), 1)
