"""Runs the code of the Python guide. The argument names the function."""

import asyncio
import atexit
import os
import sys
from typing import Any

import gavel
import psycopg
from psycopg_pool import ConnectionPool

BANK_A, BANK_B = os.environ["BANK_A"], os.environ["BANK_B"]
DEBIT = "UPDATE acct SET bal = bal - 30 WHERE id = 'alice'"
CREDIT = "UPDATE acct SET bal = bal + 30 WHERE id = 'bob'"


def create_client() -> gavel.Client:
    client = gavel.connect()
    for name, url in {"bank_a": BANK_A, "bank_b": BANK_B}.items():
        pool = ConnectionPool(url, min_size=1, open=True)
        atexit.register(pool.close)
        client.register(name, pool)
    return client


def use_tls() -> None:
    a, b = psycopg.connect(BANK_A), psycopg.connect(BANK_B)

    def move(tx: gavel.Transaction) -> None:
        tx.join("bank_a", a).execute(DEBIT)
        tx.join("bank_b", b).execute(CREDIT)

    # {{clients.md: tls=}}


def nest_blocks() -> None:
    client = create_client()
    # {{python.md: def credit}}
    with client.transaction("bank_a"):
        client.join("bank_a").execute(DEBIT)
        credit("bob", 30)


def use_asyncio() -> None:
    import asyncpg

    async def debit(connection: Any) -> None:
        await connection.execute(DEBIT)

    async def credit(connection: Any) -> None:
        await connection.execute(CREDIT)

    async def main() -> None:
        # {{python.md: asyncpg.create_pool}}

    asyncio.run(main())


def use_other_driver() -> None:
    client, work = create_client(), DEBIT
    connection = psycopg.connect(BANK_A, autocommit=True)

    def run(sql: str) -> None:
        connection.execute(sql)
        if sql == work:
            client.join("bank_b").execute(CREDIT)

    # {{clients.md: tx.begin_statements}}


def publish() -> None:
    client = create_client()
    # {{python.md: tx.publish}}
    assert lock.token > 0


def commit_once() -> None:
    client, body = create_client(), b"30"

    def move(tx: gavel.Transaction) -> None:
        tx.join("bank_a").execute(DEBIT)
        tx.join("bank_b").execute(CREDIT)

    # {{python.md: idempotency_key}}


def isolate() -> None:
    client = create_client()
    # {{isolation.md: FROM ledger}}


def serialize() -> None:
    client = create_client()
    # {{isolation.md: def withdraw}}


def execute() -> None:
    client = gavel.connect()
    # {{clients.md: client.execute}}


if __name__ == "__main__":
    globals()[sys.argv[1]]()
