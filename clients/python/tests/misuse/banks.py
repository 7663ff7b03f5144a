"""Two databases with an account each. GAVEL_URL, BANK_A, BANK_B and POOLED_A (pgbouncer) name the servers."""

from __future__ import annotations

import faulthandler
import os
import unittest
import uuid
from typing import Any

import psycopg

import gavel

NAMES = ("bank_a", "bank_b")
A, B = os.environ["BANK_A"], os.environ["BANK_B"]


class MysqlObserver:
    """Has the `execute` of a connection of psycopg."""

    def __init__(self, dsn: str) -> None:
        import pymysql
        from driver.library import parse_mysql_url

        self._cursor = pymysql.connect(**parse_mysql_url(dsn), autocommit=True).cursor()

    def execute(self, text: str) -> Any:
        for statement in text.split(";"):
            self._cursor.execute(statement)
        return self._cursor


def connect_observer(dsn: str) -> Any:
    return MysqlObserver(dsn) if dsn.startswith("mysql:") else psycopg.connect(dsn, autocommit=True)


_observers = [connect_observer(dsn) for dsn in (A, B)]


def url(dsn: str, driver: str) -> str:
    return dsn.replace("postgres://", f"postgresql+{driver}://").replace("mysql://", f"mysql+{driver}://")


class Banks(unittest.TestCase):
    client = gavel.connect()

    def setUp(self) -> None:
        faulthandler.dump_traceback_later(180, exit=True)  # A test that hangs ends the process, and shows where.
        self.account = uuid.uuid4().hex
        for observer in _observers:
            observer.execute("INSERT INTO acct VALUES (%s, 1000)", [self.account])
        self.debit, self.credit = (f"UPDATE acct SET bal = bal + {n} WHERE id = '{self.account}'" for n in (-30, 30))

    def changes(self) -> tuple[int, ...]:
        """Returns how the balances have changed. It waits until no transaction holds the rows."""
        look = "SELECT bal - 1000 FROM acct WHERE id = %s FOR UPDATE"
        for observer in _observers:
            observer.execute("SET lock_timeout = '60s'")
        return tuple(observer.execute(look, [self.account]).fetchall()[0][0] for observer in _observers)

    def block_credit(self) -> psycopg.Connection[tuple[object, ...]]:
        """Returns a connection that holds the row at the second bank."""
        job = psycopg.connect(B)
        self.addCleanup(job.close)
        job.execute("SELECT FROM acct WHERE id = %s FOR UPDATE", [self.account])
        return job
