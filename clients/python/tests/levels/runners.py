"""One way to run a transaction for each library. The work gets a function for each bank, which runs a statement."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import asyncpg
import django
import psycopg
import psycopg2
from banks import NAMES, A, B, url
from django.conf import settings
from django.db import connections, transaction
from psycopg_pool import ConnectionPool
from sqlalchemy import create_engine, orm, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.util import await_only, greenlet_spawn

import gavel
import gavel.django
import gavel.sqlalchemy

Ask = Callable[[str], Any]
Work = Callable[[Ask, Ask], Any]
Run = Callable[..., Any]

DSNS = dict(zip(NAMES, (A, B)))


def _describe_database(name: str, engine: str) -> dict[str, Any]:
    options: dict[str, Any] = psycopg.conninfo.conninfo_to_dict(DSNS[name])
    options["pool"] = engine.startswith("gavel") and {"min_size": 2}
    return {"ENGINE": engine, "NAME": options.pop("dbname"), "OPTIONS": options, "GAVEL_RESOURCE": name}


_ENGINE_ALIASES = ("default", "billing")
settings.configure(
    DATABASES={name: _describe_database(name, "django.db.backends.postgresql") for name in NAMES}
    | {alias: _describe_database(name, "gavel.django.postgresql") for alias, name in zip(_ENGINE_ALIASES, NAMES)}
)
django.setup()


def _ask_cursor(connection: Any, sql: str) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[0] if cursor.description else None


def _ask_session(session: Any, engine: Any, sql: str) -> Any:
    result = session.execute(text(sql), bind_arguments={"bind": engine})
    return result.scalar() if result.returns_rows else None


def _run_block(client: gavel.Client, join: Callable[[str], Ask], work: Work, **options: Any) -> Any:
    return client.run(lambda _: work(*map(join, NAMES)), *NAMES, **{"retries": 0, **options})


@contextlib.contextmanager
def open_psycopg(client: gavel.Client) -> Iterator[Run]:
    with contextlib.ExitStack() as stack:
        for name, dsn in DSNS.items():
            client.register(name, stack.enter_context(ConnectionPool(dsn, min_size=1, max_size=2, open=True)))
        yield partial(_run_block, client, lambda name: partial(_ask_cursor, client.join(name)))


@contextlib.contextmanager
def open_unregistered_psycopg2(client: gavel.Client) -> Iterator[Run]:
    """Each connection joins at its first statement."""

    def run(work: Work, **options: Any) -> Any:
        unjoined = dict(zip(NAMES, (a, b)))

        def ask(name: str, sql: str) -> Any:
            return _ask_cursor(tx.join(name, unjoined.pop(name)) if name in unjoined else tx.join(name), sql)

        with client.transaction(*NAMES, **options) as tx:
            return work(*(partial(ask, name) for name in NAMES))

    with contextlib.closing(psycopg2.connect(A)) as a, contextlib.closing(psycopg2.connect(B)) as b:
        yield run


@contextlib.contextmanager
def open_asyncpg(client: gavel.Client) -> Iterator[Run]:
    def ask(name: str, sql: str) -> Any:
        return await_only(await_only(client.join(name)).fetchval(sql))

    async def run(work: Work, **options: Any) -> Any:
        async with client.transaction(*NAMES, **options):
            return await greenlet_spawn(work, *(partial(ask, name) for name in NAMES))

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        pools = [loop.run_until_complete(asyncpg.create_pool(dsn, min_size=1, loop=loop)) for dsn in (A, B)]
        for name, pool in zip(NAMES, pools):
            client.register(name, pool)
        yield lambda work, **options: loop.run_until_complete(run(work, **options))
        for pool in pools:
            loop.run_until_complete(pool.close())


@contextlib.contextmanager
def open_session_factory(client: gavel.Client) -> Iterator[Run]:
    engines, factory = {name: create_engine(url(dsn, "psycopg2")) for name, dsn in DSNS.items()}, orm.sessionmaker()
    for name, engine in engines.items():
        client.register(name, factory, bind=engine)
    yield partial(_run_block, client, lambda name: partial(_ask_session, client.join(name), engines[name]))
    for engine in engines.values():
        engine.dispose()


@contextlib.contextmanager
def open_session(client: gavel.Client) -> Iterator[Run]:
    """Only options need a block."""

    def run(work: Work, **options: Any) -> Any:
        with client.transaction(*NAMES, **options) if options else contextlib.nullcontext():
            with gavel.sqlalchemy.Session() as session, session.begin():
                return work(*(partial(_ask_session, session, engine) for engine in engines))

    engines = [create_engine(url(dsn, "psycopg"), pool_size=2, max_overflow=0) for dsn in (A, B)]
    for name, engine in zip(NAMES, engines):
        client.register(name, engine)
    yield run
    for engine in engines:
        engine.dispose()


@contextlib.contextmanager
def open_async_session(client: gavel.Client) -> Iterator[Run]:
    async def run(work: Work, **options: Any) -> Any:
        async with client.transaction(*NAMES, **options) if options else contextlib.AsyncExitStack():
            async with AsyncSession(sync_session_class=gavel.sqlalchemy.Session) as session, session.begin():
                return await session.run_sync(
                    lambda blocking: work(*(partial(_ask_session, blocking, e.sync_engine) for e in engines))
                )

    engines = [create_async_engine(url(dsn, "asyncpg")) for dsn in (A, B)]
    for name, engine in zip(NAMES, engines):
        client.register(name, engine)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        yield lambda work, **options: loop.run_until_complete(run(work, **options))
        for engine in engines:
            loop.run_until_complete(engine.dispose())


@contextlib.contextmanager
def open_unregistered_django(client: gavel.Client) -> Iterator[Run]:
    def run(work: Work, **options: Any) -> Any:
        with gavel.django.atomic(*NAMES, client=client, **options):
            return work(*(partial(_ask_cursor, connections[name]) for name in NAMES))

    yield run
    connections.close_all()


@contextlib.contextmanager
def open_django_engine(client: gavel.Client) -> Iterator[Run]:
    """The blocks name the two databases in turn."""

    def run(work: Work, **options: Any) -> Any:
        try:
            with gavel.django.atomic(**options) if options else transaction.atomic(next(aliases)), transaction.atomic():
                return work(*(partial(_ask_cursor, connections[alias]) for alias in _ENGINE_ALIASES))
        finally:
            connections.close_all()

    aliases = itertools.cycle(_ENGINE_ALIASES)
    gavel.django.register(client, *_ENGINE_ALIASES)
    yield run
    for alias in _ENGINE_ALIASES:
        connections[alias].close_pool()
