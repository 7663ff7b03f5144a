"""Runs transactions at one of two configured databases.

worker.py django|django-cursor [psycopg2|mysqldb|pymysql] own|gavel
worker.py sqlalchemy|sqlalchemy-binds [psycopg2|mysqldb|pymysql] own|gavel
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

URLS = {name: os.environ[name.upper()] for name in ("bank_a", "bank_b")}
RUNS = 100
DRIVER = sys.argv[2] if len(sys.argv) > 3 else "psycopg"
BACKEND_SQL = (
    "SELECT pg_backend_pid()"
    if DRIVER.startswith("psycopg")
    else "SELECT tid FROM information_schema.processlist WHERE id = CONNECTION_ID()"
)

#: Runs one transaction. The argument says whether it writes.
Workload = Callable[[bool], None]

#: Closed cursors that the program still references, as after a `with` block at module level.
held_cursors: list[object] = []


def start_django(uses_gavel: bool, holds_cursor: bool) -> tuple[Workload, int]:
    """Returns the workload and the process id of its backend."""
    import django
    from django.conf import settings
    from django.db import connection, models, transaction

    def describe(name: str) -> dict[str, Any]:
        url = urlsplit(URLS[name])
        vendor = "mysql" if url.scheme == "mysql" else "postgresql"
        return {
            "ENGINE": f"gavel.django.{vendor}" if uses_gavel else f"django.db.backends.{vendor}",
            "GAVEL_RESOURCE": name, "NAME": url.path[1:], "HOST": url.hostname, "PORT": url.port,
            "USER": url.username, "PASSWORD": url.password or "",
        }  # fmt: skip

    if DRIVER == "pymysql":
        import pymysql

        pymysql.install_as_MySQLdb()
    elif DRIVER == "psycopg2":
        # Django uses psycopg2 only if the import of psycopg fails.
        sys.modules["psycopg"] = None  # type: ignore[assignment]
    settings.configure(DATABASES={"default": describe("bank_a"), "other": describe("bank_b")})
    django.setup()

    class Account(models.Model):  # type: ignore[misc]
        bal = models.BigIntegerField()

        class Meta:
            app_label, db_table = "bank", "acct"

    def run(writes: bool) -> None:
        with transaction.atomic():
            account = Account.objects.get(id=1)
            if writes:
                account.bal += 1
                account.save()

    with connection.cursor() as cursor:
        if holds_cursor:
            held_cursors.append(cursor)
        cursor.execute(BACKEND_SQL)
        return run, cursor.fetchone()[0]


def start_sqlalchemy(uses_gavel: bool, has_binds: bool) -> tuple[Workload, int]:
    import sqlalchemy as sa
    from sqlalchemy import orm

    class Base(orm.DeclarativeBase):
        pass

    class Account(Base):
        __tablename__ = "acct"
        id, bal = orm.mapped_column(sa.Integer, primary_key=True), orm.mapped_column(sa.BigInteger)

    class OtherBase(orm.DeclarativeBase):
        pass

    postgres_driver = "psycopg2" if DRIVER == "psycopg2" else "psycopg"
    dialects = {"postgres": f"postgresql+{postgres_driver}", "mysql": f"mysql+{DRIVER}"}
    a, b = (sa.create_engine(url.set(drivername=dialects[url.drivername])) for url in map(sa.make_url, URLS.values()))
    options: dict[str, Any] = {"binds": {Base: a, OtherBase: b}} if has_binds else {"bind": a}
    if uses_gavel:
        import gavel.sqlalchemy

        gavel.connect({"bank_a": a, "bank_b": b})
        options["class_"] = gavel.sqlalchemy.Session
    create_session = orm.sessionmaker(**options)

    def run(writes: bool) -> None:
        with create_session() as session:
            account = session.get_one(Account, 1)
            if writes:
                account.bal += 1
                session.commit()

    with a.connect() as connection:
        return run, connection.exec_driver_sql(BACKEND_SQL).scalar_one()


def read_cpu_times(backend: int) -> tuple[float, float]:
    return time.process_time(), int(Path(f"/proc/{backend}/schedstat").read_text().split()[0]) / 1e9


def main() -> None:
    name, uses_gavel = sys.argv[1], sys.argv[-1] == "gavel"
    if name.startswith("django"):
        run, backend = start_django(uses_gavel, holds_cursor=name == "django-cursor")
    else:
        run, backend = start_sqlalchemy(uses_gavel, has_binds=name == "sqlalchemy-binds")
    for line in sys.stdin:
        writes, before = line.strip() == "write", read_cpu_times(backend)
        for _ in range(RUNS):
            run(writes)
        print(*((now - then) / RUNS * 1e6 for now, then in zip(read_cpu_times(backend), before)), flush=True)


if __name__ == "__main__":
    main()
