"""A LOCK TABLE after NOTIFY either precedes the snapshot, as in a plain transaction, or causes a warning."""

from __future__ import annotations

import contextlib
from typing import Any
from unittest import mock

import psycopg
import psycopg2
from banks import A, Banks

import gavel
from gavel._errors import log
from gavel._postgres.opening import LATE_LOCK


class LateLock(Banks):
    def lock(self, connection: Any, level: gavel.Isolation, form: str = "") -> tuple[bool, bool]:
        """Reports whether a commit before the lock is visible, and whether the client has warned."""
        with contextlib.closing(connection), mock.patch.object(log, "warning") as warn:
            with gavel.connect().transaction(isolation=level) as tx:
                cursor = tx.join("bank_a", connection).cursor()
                cursor.execute("NOTIFY late_lock")
                with psycopg.connect(A) as writer:
                    written = writer.execute(f"{self.credit} RETURNING bal").fetchone()
                if form == "hidden cursor":
                    cursor = connection.cursor(cursor_factory=psycopg2.extensions.cursor)
                table = psycopg2.extensions.quote_ident("seat", connection) if form == "quoted" else "seat"
                cursor.execute(f"LOCK TABLE {table}")
                cursor.execute("SELECT bal FROM acct WHERE id = %s", [self.account])
                is_visible = cursor.fetchone() == written
        return is_visible, any(call.args[0] == LATE_LOCK for call in warn.call_args_list)

    def test_ordinary_lock_precedes_the_snapshot(self) -> None:
        for connection in psycopg.connect(A), psycopg2.connect(A):
            self.assertEqual(self.lock(connection, "repeatable read"), (True, False))

    def test_hidden_call_causes_a_warning(self) -> None:
        for form in "hidden cursor", "quoted":
            self.assertEqual(self.lock(psycopg2.connect(A), "repeatable read", form), (False, True))

    def test_default_mode_causes_a_warning_at_serializable(self) -> None:
        self.assertEqual(self.lock(psycopg.connect(A), "serializable"), (True, True))
