"""The defaults of gavel.connect, which is the only entry point."""

from __future__ import annotations

import socket
from unittest import mock

import psycopg
from banks import A, B, Banks, url
from sqlalchemy import create_engine

import gavel


class TestConnect(Banks):
    def test_defaults_hold_without_pools(self) -> None:
        with gavel.connect() as client, psycopg.connect(A) as a, psycopg.connect(B) as b:
            with self.assertRaises(KeyError), client.transaction() as outer:
                outer.join("bank_a", a).execute(self.debit)
                self.assertEqual(outer.id, "")
                with client.transaction() as inner:
                    inner.join("bank_b", b).execute(self.credit)
                raise KeyError
        self.assertEqual(self.changes(), (0, 0))

    def test_explicit_setting_overrides(self) -> None:
        with gavel.connect(plain_commit=False) as client, client.transaction("bank_a") as tx:
            self.assertNotEqual(tx.id, "")

    def test_no_connection_is_opened(self) -> None:
        creator = mock.Mock()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.setblocking(False)
            engine = create_engine(url(A, "psycopg"), creator=creator)
            gavel.connect({"bank_a": engine}, url=f"http://127.0.0.1:{server.getsockname()[1]}").close()
            self.assertRaises(BlockingIOError, server.accept)
        creator.assert_not_called()

    def test_address_in_place_of_pools_gets_advice(self) -> None:
        self.assertRaisesRegex(TypeError, "url=", gavel.connect, "http://unused.invalid")

    def test_star_import_does_not_shadow_a_driver(self) -> None:
        self.assertNotIn("connect", gavel.__all__)

    def test_other_entry_points_name_connect(self) -> None:
        self.assertRaisesRegex(TypeError, "gavel.connect", gavel.Client, plain_commit=True)
        for name in "transaction", "run", "run_async", "lock", "execute", "wait":
            self.assertRaisesRegex(AttributeError, "gavel.connect", getattr, gavel, name)
