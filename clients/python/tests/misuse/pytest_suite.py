"""The tests of an application, as its authors write them. test_applications.py runs them without a coordinator."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from banks import NAMES, A, B, url
from psycopg_pool import ConnectionPool
from sqlalchemy import BigInteger, Column, Text, create_engine, event, exc, text
from sqlalchemy.orm import Session, declarative_base, sessionmaker

import gavel.testing

Account: Any = type(
    "Account",
    (declarative_base(),),
    {"__tablename__": "acct", "id": Column(Text, primary_key=True), "bal": Column(BigInteger)},
)
ALICE = uuid.uuid4().hex

engine, pool = create_engine(url(A, "psycopg")), ConnectionPool(B, min_size=2, open=True)
sessions = sessionmaker(engine)
client = gavel.connect(connect_timeout=0.1)
client.register("bank_a", sessions)
client.register("bank_b", pool)


def transfer(amount: int) -> None:
    with client.transaction(*NAMES):
        client.join("bank_a").get(Account, ALICE).bal -= amount
        client.join("bank_b").execute("UPDATE acct SET bal = bal + %s WHERE id = %s", [amount, ALICE])


@pytest.fixture
def databases() -> Iterator[dict[str, Any]]:
    with gavel.testing.rollback(client) as connections:
        with sessions.begin() as session:  # It would fail if the previous test had committed.
            session.add(Account(id=ALICE, bal=100))
        connections["bank_b"].execute("INSERT INTO acct VALUES (%s, 0)", [ALICE])
        yield connections


def read_balances(databases: dict[str, Any]) -> tuple[int, int]:
    query = f"SELECT bal FROM acct WHERE id = '{ALICE}'"
    with sessions() as session:
        return session.scalar(text(query)), databases["bank_b"].execute(query).fetchone()[0]


def test_failed_flush_keeps_the_earlier_work(databases: dict[str, Any]) -> None:
    transfer(30)
    with pytest.raises(exc.IntegrityError):
        transfer(500)
    assert read_balances(databases) == (70, 30)


def test_deferred_constraint_is_checked(databases: dict[str, Any]) -> None:
    with pytest.raises(gavel.Aborted), client.transaction():
        transfer(30)
        client.join("bank_b").execute("INSERT INTO seat VALUES (%s), (%s)", [ALICE, ALICE])
    assert read_balances(databases) == (100, 0)


def test_rollback_of_the_session_fails_the_block(databases: dict[str, Any]) -> None:
    with pytest.raises(gavel.Aborted), client.transaction():
        transfer(30)
        client.join("bank_a").rollback()
    assert read_balances(databases) == (100, 0)


def test_hook_runs_at_the_end_of_the_block(databases: dict[str, Any]) -> None:
    calls: list[object] = []
    with client.transaction():
        event.listen(client.join("bank_a"), "after_commit", calls.append)
    assert len(calls) == 1


def test_work_that_would_remain_is_refused(databases: dict[str, Any]) -> None:
    with pytest.raises(gavel.Refused, match="local_commits"), pool.connection() as connection:
        connection.execute("SELECT 1")
    with pytest.raises(gavel.Refused, match="test mode"):
        client.execute(gavel.Statement("bank_a", "SELECT 1"))
    with pytest.raises(ValueError, match="local_commits"), client.transaction():
        transfer(30)
        with client.transaction(separate=True):
            transfer(30)
    assert read_balances(databases) == (100, 0)


@pytest.mark.parametrize("mode", ["conditional_savepoint", "create_savepoint", "rollback_only"])
def test_own_fixture_of_the_application(mode: Any) -> None:
    with gavel.testing.local_commits(client), engine.connect() as connection:
        connection.begin()
        with Session(connection, join_transaction_mode=mode) as session, client.transaction() as tx:
            tx.join("bank_a", session).add(Account(id=ALICE, bal=1))
        assert Session(connection).get(Account, ALICE)
    with sessions() as session:
        assert session.get(Account, ALICE) is None
