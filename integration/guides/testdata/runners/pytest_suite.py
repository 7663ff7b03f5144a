import os

import gavel.testing
import psycopg
import pytest
from bank import client
from psycopg_pool import ConnectionPool

ADMIN_A, ADMIN_B = os.environ["ADMIN_A"], os.environ["ADMIN_B"]


def test_transfer() -> None:
    with psycopg.connect(ADMIN_A) as a, psycopg.connect(ADMIN_B) as b, client.transaction("bank_a", "bank_b") as tx:
        tx.join("bank_a", a).execute("UPDATE acct SET bal = bal - 1")
        tx.join("bank_b", b).execute("UPDATE acct SET bal = bal + 1")


def test_second_coordinator_is_refused() -> None:
    with pytest.raises(RuntimeError, match="gavel dev exited"), gavel.testing.coordinator({"bank_a": ADMIN_A}):
        pass


def test_mistakes_are_refused() -> None:
    banks = {"bank_a": ADMIN_A}
    with pytest.raises(ValueError, match="at least one"), gavel.testing.coordinator({}):
        pass
    with pytest.raises(TypeError, match="list of roles"), gavel.testing.coordinator(banks, applications="app"):
        pass
    with ConnectionPool(ADMIN_A) as pool, gavel.connect({"bank_a": pool}) as other:
        with gavel.testing.rollback(other), pytest.raises(RuntimeError, match="rollback fixture"):
            with gavel.testing.coordinator(banks, client=other):
                pass
