"""Connections and pools that the program or a tracer has wrapped. TestPythonUnderTracers has the real tracers."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest import mock

import asyncpg
import psycopg
import psycopg_pool
import sqlalchemy
import wrapt
from banks import NAMES, A, B, Banks

import gavel


class Forwarder:
    def __init__(self, connection: object) -> None:
        self._inner = connection

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


class TestWrappers(Banks):
    def test_registered_engine_takes_wrapped_connections(self) -> None:
        client = gavel.connect()
        for name, dsn in zip(NAMES, (A, B)):
            connect = mock.Mock(return_value=wrapt.ObjectProxy(psycopg.connect(dsn)))
            engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=connect)
            self.addCleanup(engine.dispose)
            client.register(name, engine)
        with client.transaction():
            for name, statement in zip(NAMES, (self.debit, self.credit)):
                client.join(name).exec_driver_sql(statement)
        self.assertEqual(self.changes(), (-30, 30))

    def test_asyncpg_logs_only_the_statements_of_the_program(self) -> None:
        logged: list[str] = []

        async def transfer() -> None:
            connections = [Forwarder(await asyncpg.connect(dsn)) for dsn in (A, B)]
            async with self.client.transaction(*NAMES) as tx:
                for name, connection, statement in zip(NAMES, connections, (self.debit, "SELECT 1")):
                    connection.add_query_logger(lambda record: logged.append(record.query))
                    await (await tx.join(name, connection)).execute(statement)
            for connection in connections:
                await connection.close()

        asyncio.run(transfer())
        self.assertEqual((logged, self.changes()), ([self.debit, "SELECT 1"], (-30, 0)))

    def test_wrapped_method_of_a_pool_is_called_and_watched(self) -> None:
        with psycopg_pool.ConnectionPool(A, min_size=1) as pool:
            with mock.patch.object(pool, "getconn", wraps=pool.getconn) as getconn:
                for client in gavel.connect(), gavel.connect():
                    client.register("bank_a", pool)
                with self.assertRaises(gavel.Refused), client.transaction("bank_a"), pool.connection(60) as connection:
                    connection.execute(self.debit)
            gavel.connect().register("bank_a", pool)
            pool.putconn(pool.getconn())  # The mock has ended.
        getconn.assert_called_once_with(timeout=60)

    def test_mock_after_the_registration_is_called(self) -> None:
        with psycopg_pool.ConnectionPool(A, min_size=1) as pool, gavel.connect() as client:
            client.register("bank_a", pool)
            for target in pool, type(pool), psycopg_pool.ConnectionPool:
                with self.subTest(target), mock.patch.object(target, "getconn", side_effect=psycopg_pool.PoolTimeout):
                    self.assertRaises(psycopg_pool.PoolTimeout, pool.getconn)
                    self.assertRaises(psycopg_pool.PoolTimeout, client.run, lambda tx: tx.join("bank_a"))
            with mock.patch.object(pool, "putconn", wraps=pool.putconn) as putconn:
                client.run(lambda tx: tx.join("bank_a").execute(self.debit))
        self.assertEqual((putconn.call_count, self.changes()), (1, (-30, 0)))

    def test_branch_has_the_modes_of_its_connection(self) -> None:
        with psycopg.connect(A) as connection:
            connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
            connection.read_only = connection.deferrable = True
            with self.client.transaction("bank_a") as tx:
                tx.join("bank_a", connection)
                for mode, value in ("isolation", "repeatable read"), ("read_only", "on"), ("deferrable", "on"):
                    self.assertEqual(connection.execute(f"SHOW transaction_{mode}").fetchone(), (value,))
