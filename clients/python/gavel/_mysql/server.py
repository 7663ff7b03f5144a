"""The facts about a connection's server, and the checks of its settings."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from .._branch.enlistment import Enlistment

OTHER_DATABASE = "the connection leads to another database than the one that is registered: correct its address"


class CheckError(Exception):
    """A check of this package has failed."""

    def __init__(self, sqlstate: str, message: str) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate


class Server:
    """The server, database and session behind a connection, from a row of READ_SERVER or IDENTIFY.

    If IDENTIFY reports the opt-in, the result of CAN_DELEGATE follows.
    """

    def __init__(self, row: list[str], read_at: float) -> None:
        self._row, self.read_at = row, read_at
        self.id, self.session, self.wait_timeout = row[8], row[9], row[11]
        #: It changes with the session, the database, and the settings that are checked.
        self.fingerprint = row[13]
        self.database = int(row[14])
        #: It tells this run of the server from a later run, which reuses the numbers of sessions.
        self.run_mark = row[15]
        #: XA PREPARE detaches the branch from its session.
        self.detaches = self._is_on(10)
        self.is_mariadb = "MariaDB" in row[0]
        #: With a binary log, a crash of MariaDB 11.8 turns an acknowledged ONE PHASE commit into a prepared branch.
        self.can_commit_in_one_phase = not (self.is_mariadb and self._is_on(4))
        self.has_opted_in = row[18:19] == ["1"]
        self.may_delegate = row[18:] == ["1", "1"]

    def merge(self, row: list[str], read_at: float) -> Server:
        """Takes a later row, and keeps the columns that it lacks."""
        return Server(row + self._row[len(row) :], read_at)

    def update(self, row: list[str]) -> Server:
        """Takes a later row of READ_SERVER. Raises if the session or the database has changed."""
        current = self.merge(row, self.read_at)
        if current.session != self.session:
            raise CheckError("55000", "the session behind the connection has changed: connect without a pooler")
        if current.database != self.database:
            raise CheckError("3D000", "the current database has changed: name it in the address, and remove USE")
        return current

    def is_registered(self, enlistment: Enlistment) -> bool:
        """Reports whether the identity was read, and is the identity of the branch's resource."""
        if len(self._row) <= 16:
            return False
        registered = enlistment.description.get("at", {}).get("identity", {})
        return not registered.get("system") or self.has_identity(registered)

    def has_identity(self, identity: Mapping[str, Any]) -> bool:
        return self._build_identity().items() <= identity.items()

    def check_can_prepare(self) -> None:
        """Raises if a prepared branch could be lost, or could not be finished."""
        if self._is_on(2):
            raise CheckError("25006", "the server is read-only: point the address at the primary")
        if self._row[3] != "1":
            why = "a crash could lose a prepared branch: SET GLOBAL innodb_flush_log_at_trx_commit = 1"
        elif self._is_too_old():
            why = f"version {self._row[0]} may lose prepared branches: upgrade to MySQL 8.0.30, MariaDB 10.5.2 or later"
        elif self._is_on(6) or self._is_on(7):
            why = "binlog_format STATEMENT does not support prepared branches: set it to ROW for server and session"
        else:
            return
        raise CheckError("55000", why)

    def build_evidence(self, xid: str) -> dict[str, Any]:
        return {"xid": xid, "identity": self._build_identity(), "position": {"timeline": 1, "lsn": self._row[17]}}

    def _build_identity(self) -> dict[str, Any]:
        """Combines the number in gavel.identity with the server_id, as the coordinator does."""
        system = int(self._row[16]) ^ (int(self.id) * 0x9E37_79B9_7F4A_7C15)
        return {"system": str(system % 2**64), "database": self.database}

    def _is_too_old(self) -> bool:
        # Servers and proxies may add the prefix for clients that know only MySQL.
        version = re.match(r"(?:5\.5\.5-)?(\d+)\.(\d+)\.(\d+)", self._row[0])
        if version is None:
            return not self.is_mariadb
        return tuple(map(int, version.groups())) < ((10, 5, 2) if self.is_mariadb else (8, 0, 30))

    def _is_on(self, column: int) -> bool:
        return self._row[column] not in ("0", "OFF")  # In MariaDB 12, read_only is a word.
