"""Uses a library after renaming one name in all of its code, as a release might: changed_library.py PACKAGE NAME."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from importlib.machinery import SourceFileLoader
from types import CodeType
from typing import Any
from unittest import mock

import gavel

PACKAGE, NAME = sys.argv[1:]
DSN = os.environ["BANK_A"]

client = gavel.connect()
load_code, import_module = SourceFileLoader.get_code, __import__


def rename(value: Any) -> Any:
    if isinstance(value, CodeType):
        fields = ("co_name", "co_names", "co_consts", "co_varnames", "co_cellvars", "co_freevars")
        return value.replace(**{field: rename(getattr(value, field)) for field in fields})
    if isinstance(value, tuple):
        return tuple(map(rename, value))
    return f"{NAME}_renamed" if isinstance(value, str) and value == NAME else value


def load_renamed(loader: SourceFileLoader, module: str) -> Any:
    code = load_code(loader, module)
    is_affected = module.partition(".")[0] == PACKAGE and NAME.encode() in loader.get_data(loader.path)
    return rename(code) if is_affected else code


def import_original(module: str, *args: Any, **kwargs: Any) -> Any:
    """A module may have the same name as the attribute, and its file is not renamed."""
    return import_module(module.removesuffix("_renamed"), *args, **kwargs)


def use_psycopg() -> None:
    import psycopg

    with psycopg.connect(DSN) as connection:
        for _ in range(7):  # The last ones use cached plans.
            with client.transaction() as tx:
                tx.join("bank_a", connection).execute("SELECT 1")


async def use_asyncpg() -> None:
    import asyncpg

    pool = await asyncpg.create_pool(DSN, min_size=1)
    client.register("bank_a", pool)
    async with client.transaction():
        await (await client.join("bank_a")).execute("SELECT 1")
    await pool.close()


async def use_sqlalchemy() -> None:
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    engine = create_async_engine(DSN.replace("postgres:", "postgresql+asyncpg:"))
    async with AsyncSession(engine) as session, client.transaction() as tx:
        await tx.join("bank_a", session)
    client.register("bank_a", engine)
    await (await engine.connect()).close()
    await engine.dispose()
    use_sessions()


def use_sessions() -> None:
    """The second session repeats the pool's listener."""
    from sqlalchemy import create_engine, event, text

    from gavel.sqlalchemy import Session

    engine = create_engine(DSN.replace("postgres:", "postgresql+psycopg:"))
    event.listen(engine, "checkout", lambda *_: None)
    with gavel.connect({"bank_a": engine}).transaction():
        for _ in range(2):
            with Session(engine) as session:
                session.execute(text("SELECT 1"))


def use_pymysql() -> None:
    """The names are checked before the connection is used."""
    import pymysql

    with gavel.connect().transaction() as tx:
        tx.join("bank_a", pymysql.Connection(defer_connect=True))


def use_django() -> None:
    import django

    os.environ["DJANGO_SETTINGS_MODULE"] = "project.settings"
    import gavel.django
    from gavel.django.postgresql.base import DatabaseWrapper

    django.setup()
    DatabaseWrapper({})
    gavel.django.AtomicRequestsMiddleware(print)
    with gavel.django.atomic("default"), contextlib.suppress(django.db.transaction.TransactionManagementError):
        with gavel.detached(), django.db.transaction.atomic("billing"), gavel.django.atomic("billing"):
            pass


with mock.patch.object(SourceFileLoader, "get_code", load_renamed), mock.patch("builtins.__import__", import_original):
    work = globals()["use_django" if PACKAGE == "cachalot" else f"use_{PACKAGE}"]()
    if work is not None:
        asyncio.run(work)
