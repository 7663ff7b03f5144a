"""PyMySQL and mysqlclient. A bank at PostgreSQL uses psycopg."""

from __future__ import annotations

from typing import Any, ClassVar

import MySQLdb
import psycopg
import pymysql

from .bare import Blocking
from .library import parse_mysql_url


class Pymysql(Blocking):
    module: Any = pymysql
    #: Some rows read the traffic.
    without_tls: ClassVar[dict[str, object]] = {"ssl_disabled": True}
    version = ".".join(map(str, pymysql.VERSION[:3]))

    def open(self, dsn: str) -> Any:
        if not dsn.startswith("mysql:"):
            return psycopg.connect(dsn)
        return self.module.connect(**parse_mysql_url(dsn), **self.without_tls, autocommit="autocommit" not in dsn)

    async def connect(self) -> None:
        for bank, dsn in self.databases.items():
            if bank not in self.at or getattr(self.at[bank], "closed", False):
                self.at[bank] = self.open(dsn)

    async def begin(self, at: str) -> None:
        if self.databases[at].startswith("mysql:"):
            self.at[at].begin()

    async def run_autocommit(self, at: str, text: str) -> None:
        await self.connect()
        await (self.sql if self.databases[at].startswith("mysql:") else super().run_autocommit)(at, text)


class Mysqlclient(Pymysql):
    module = MySQLdb
    without_tls: ClassVar[dict[str, object]] = {"ssl_mode": "DISABLED"}
    version = ".".join(map(str, MySQLdb.version_info[:3]))
