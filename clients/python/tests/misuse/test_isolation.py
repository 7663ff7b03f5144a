"""Forms of work under global_isolation that the table of behaviours does not have."""

from __future__ import annotations

from contextlib import closing
from typing import Any
from unittest import mock

import psycopg
import psycopg2
from banks import NAMES, A, B, Banks, url
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

import gavel
import gavel.psycopg2


class TestGlobalIsolation(Banks):
    def setUp(self) -> None:
        super().setUp()
        self.client = gavel.connect(global_isolation="read committed")
        self.addCleanup(self.client.close)
        coordinators: Any = self.client._coordinators
        self.call = coordinators.call = mock.Mock(wraps=coordinators.call)

    def barriers(self) -> list[int]:
        return [call.args[1]["branch"] for call in self.call.call_args_list if call.args[0] == "AwaitCommits"]

    def test_open_stream_makes_each_statement_wait(self) -> None:
        with psycopg.connect(A) as a, psycopg.connect(B) as b, self.client.transaction(*NAMES) as tx:
            tx.join(NAMES[0], a)
            tx.join(NAMES[1], b)
            for _ in a.cursor().stream("SELECT 1"):
                b.execute("SELECT 1")
                b.execute("SELECT 1")
        self.assertEqual(self.barriers(), [2, 2])

    def test_named_cursor_of_psycopg2_makes_each_statement_wait(self) -> None:
        a, b = (psycopg2.connect(dsn, connection_factory=gavel.psycopg2.Connection) for dsn in (A, B))
        with closing(a), closing(b), self.client.transaction(*NAMES) as tx:
            tx.join(NAMES[0], a)
            tx.join(NAMES[1], b)
            with a.cursor("rows") as rows:
                rows.execute("SELECT generate_series(1, 2)")
                while rows.fetchone():
                    b.cursor().execute("SELECT 1")
        self.assertEqual(self.barriers(), [2, 2])

    def test_sqlalchemy_joins_with_the_advised_connection(self) -> None:
        arguments = {"connection_factory": gavel.psycopg2.Connection}
        engines = [create_engine(url(dsn, "psycopg2"), connect_args=arguments) for dsn in (A, B)]
        for engine in engines:
            self.addCleanup(engine.dispose)
        with Session(engines[0]) as a, Session(engines[1]) as b, self.client.transaction(*NAMES) as tx:
            tx.join(NAMES[0], a).execute(text(self.debit))
            tx.join(NAMES[1], b).execute(text(self.credit))
        self.assertEqual((self.changes(), self.barriers()), ((-30, 30), [2]))

    def test_execute_over_several_databases_is_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "execute has no global_isolation"):
            self.client.execute(*(gavel.Statement(name, "SELECT 1") for name in NAMES))
