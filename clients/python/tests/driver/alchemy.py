"""SQLAlchemy. Its variants share the drivers between them: psycopg 3, psycopg2 and asyncpg."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import uuid
from collections.abc import AsyncIterator, Iterator
from typing import Any

import sqlalchemy
from sqlalchemy import BigInteger, Column, Text, create_engine, event, util
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base, sessionmaker

import gavel
from gavel._scope import is_in_transaction

from .library import BANKS, Library, Steps, loop, parse_mysql_url, run_blocking


def define_account() -> Any:
    columns = {"id": Column(Text, primary_key=True), "bal": Column(BigInteger)}
    return type("Account", (declarative_base(),), {"__tablename__": "acct", **columns})


ACCOUNTS = {bank: define_account() for bank in BANKS}


@functools.cache
def make_engine(kind: Any, dsn: str, has_pooler: bool, is_registered: bool = False) -> Any:
    arguments: dict[str, Any] = {}
    if has_pooler and kind.driver == "psycopg":
        arguments = {"prepare_threshold": None}
    if has_pooler and kind.driver == "asyncpg":
        arguments = {"statement_cache_size": 0, "prepared_statement_name_func": lambda: f"s{uuid.uuid4().hex}"}
        arguments["prepared_statement_cache_size"] = 0
    create: Any = create_async_engine if kind.asynchronous else create_engine
    url = dsn.replace("postgres://", f"postgresql+{kind.driver}://")
    if dsn.startswith("mysql:"):
        url, arguments = f"mysql+{'pymysql' if kind.driver == 'psycopg' else 'mysqldb'}://", parse_mysql_url(dsn)
    return create(url, pool_use_lifo=True, connect_args=arguments)


@contextlib.contextmanager
def listening(*listeners: tuple[Any, str, Any]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for listener in listeners:
            event.listen(*listener)
            stack.callback(event.remove, *listener)
        yield


def set_tenant(*args: Any) -> None:
    args[-1].exec_driver_sql("SELECT set_config('app.tenant', 'north', true)")


@functools.cache
def make_session_class(kind: Any, bank: str) -> Any:
    """Each library and bank has its own listeners."""
    return type("Session", (Session,), {})


class Alchemy(Library):
    package, error_classes = "sqlalchemy", (sqlalchemy.exc.IntegrityError, sqlalchemy.exc.SQLAlchemyError)
    version = sqlalchemy.__version__
    driver = "psycopg"

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        super().__init__(databases, has_pooler)
        kind: Any = type(self)
        self.engines = {bank: make_engine(kind, dsn, has_pooler) for bank, dsn in databases.items()}
        self.hooks: list[tuple[Any, str, Any]] = []

    def get_registered_engine(self, bank: str) -> Any:
        kind: Any = type(self)
        return make_engine(kind, self.databases[bank], False, is_registered=True)

    async def get_pool(self, bank: str) -> Any:
        return self.get_registered_engine(bank)

    def borrow(self, pool: Any) -> Any:
        return pool.connect()

    def get_begin_event(self, bank: str) -> tuple[Any, str]:
        engine = self.get_registered_engine(bank)
        return getattr(engine, "sync_engine", engine), "begin"

    def set_up_variant(self, variant: str) -> contextlib.AbstractContextManager[Any]:
        if variant == "listener":
            return listening(*((*self.get_begin_event(bank), set_tenant) for bank in BANKS))
        return super().set_up_variant(variant)

    async def nested(self, at: str, steps: Steps) -> None:
        async with self.within(self.at[at].begin_nested()):
            await steps()

    def listen(self, target: Any, name: str, steps: Steps) -> None:
        def hook(_: object) -> None:
            util.await_only(steps()) if self.asynchronous else run_blocking(steps())

        event.listen(target, name, hook)
        self.hooks.append((target, name, hook))

    def remove_hooks(self) -> None:
        while self.hooks:
            event.remove(*self.hooks.pop())

    def autocommit_engine(self) -> Any:
        return self.engines[BANKS[0]].execution_options(isolation_level="AUTOCOMMIT")

    async def join_engine(self, tx: Any) -> None:
        await self.result(tx.join(BANKS[0], self.engines[BANKS[0]]))


class Connections(Alchemy):
    async def connect(self) -> None:
        for bank in BANKS:
            if bank not in self.at:
                self.at[bank] = await self.result(self.engines[bank].connect())

    async def sql(self, at: str, text: str) -> None:
        await self.result(self.at[at].execute(sqlalchemy.text(text)))

    async def begin_with(self, text: str) -> None:
        """A connection cannot join within the library's transaction, so only the driver begins."""
        self.at[BANKS[0]].connection.driver_connection.execute(text)

    async def add(self, at: str, account: str, amount: int) -> None:
        table = ACCOUNTS[at].__table__
        await self.result(
            self.at[at].execute(table.update().where(table.c.id == account).values(bal=table.c.bal + amount))
        )

    def add_hook(self, when: str, at: str, steps: Steps) -> None:
        self.listen(self.at[at].sync_connection if self.asynchronous else self.at[at], "commit", steps)

    async def join_autocommit(self, tx: Any) -> None:
        async with self.within(self.autocommit_engine().connect()) as connection:
            await self.result(tx.join(BANKS[0], connection))


class AsyncConnections(Connections):
    asynchronous = True


class Sessions(Alchemy):
    driver = "psycopg2"
    uses_requests = True

    def get_session_class(self, bank: str) -> Any:
        kind: Any = type(self)
        return make_session_class(kind, bank)

    async def get_pool(self, bank: str) -> Any:
        engine, kind = self.get_registered_engine(bank), self.get_session_class(bank)
        if self.asynchronous:
            return sessionmaker(engine, class_=AsyncSession, sync_session_class=kind)
        return sessionmaker(engine, class_=kind)

    def borrow(self, pool: Any) -> Any:
        return pool()

    def get_begin_event(self, bank: str) -> tuple[Any, str]:
        return (self.get_session_class(bank), "after_begin") if bank == BANKS[0] else super().get_begin_event(bank)

    def watch(self, signals: list[str]) -> contextlib.AbstractContextManager[None]:
        kind = self.get_session_class(BANKS[0])
        return listening(
            (kind, "after_commit", lambda _: signals.append("commit")),
            (kind, "after_rollback", lambda _: signals.append("rollback")),
        )

    @contextlib.asynccontextmanager
    async def fixture(self) -> AsyncIterator[Library]:
        async with contextlib.AsyncExitStack() as stack:
            sessions = {}
            for bank in BANKS:
                connection = await stack.enter_async_context(self.within(self.engines[bank].connect()))
                await self.result(connection.begin())
                sessions[bank] = await stack.enter_async_context(self.within(self.session(connection)))
            yield self.using(sessions)

    def serve(self, client: gavel.Client, handle: Any) -> str:
        """Runs a blocking handler in a thread behind ASGI, as FastAPI does."""
        from . import services

        if self.asynchronous:
            return super().serve(client, handle)
        return services.serve_asgi(client, lambda body: asyncio.to_thread(run_blocking, handle(body)), loop)

    def session(self, *args: Any, **options: Any) -> Any:
        return (AsyncSession if self.asynchronous else Session)(*args, **options)

    async def connect(self) -> None:
        self.at = self.at or {bank: self.session(self.engines[bank]) for bank in BANKS}

    async def sql(self, at: str, text: str) -> None:
        await self.result(
            self.at[at].execute(sqlalchemy.text(text), bind_arguments={"mapper": ACCOUNTS[at].__mapper__})
        )

    async def add(self, at: str, account: str, amount: int) -> None:
        found = await self.result(self.at[at].get(ACCOUNTS[at], account, with_for_update=True, populate_existing=True))
        found.bal += amount

    def add_hook(self, when: str, at: str, steps: Steps) -> None:
        self.listen(self.at[at].sync_session if self.asynchronous else self.at[at], when, steps)

    async def join_new(self, tx: Any, session: Any) -> None:
        async with self.within(session):
            await self.result(tx.join(BANKS[0], session))

    async def join_autocommit(self, tx: Any) -> None:
        await self.join_new(tx, self.session(self.autocommit_engine()))

    async def join_twophase(self, tx: Any) -> None:
        await self.join_new(tx, self.session(self.engines[BANKS[0]], twophase=True))

    async def join_cymysql(self, tx: Any) -> None:
        import pymysql

        await self.join_new(tx, Session(create_engine("mysql+cymysql://", module=pymysql, creator=lambda: None)))


class AsyncSessions(Sessions):
    asynchronous = True
    driver = "asyncpg"

    async def join_unawaited(self, tx: Any) -> None:
        tx.join(BANKS[0], self.at[BANKS[0]])
        await self.sql(BANKS[0], "SELECT 1")


class Binds(Sessions):
    """One session for both banks."""

    driver = "psycopg"

    async def get_pool(self, bank: str) -> Any:
        binds = {ACCOUNTS[name]: self.get_registered_engine(name) for name in BANKS}
        return sessionmaker(binds=binds, class_=self.get_session_class(BANKS[0]))

    async def register(self, client: gavel.Client) -> None:
        factory = await self.get_pool(BANKS[0])
        for bank in BANKS:
            client.register(bank, factory, bind=self.get_registered_engine(bank))

    async def connect(self) -> None:
        self.at = self.at or dict.fromkeys(BANKS, Session(binds={ACCOUNTS[b]: self.engines[b] for b in BANKS}))

    async def transaction(self, *args: Any, **options: Any) -> None:
        """An inner transaction is that of another function, with its own session."""
        outer, is_inner = self.at, is_in_transaction()
        self.at = {} if is_inner else outer
        try:
            await super().transaction(*args, **options)
        finally:
            self.at = outer if is_inner else self.at

    async def join_bank(self, tx: Any, bank: str) -> None:
        tx.join(bank, self.at[bank], bind=self.engines[bank] if bank == BANKS[0] else ACCOUNTS[bank])

    async def join_half(self, tx: Any) -> None:
        tx.join(BANKS[0], self.at[BANKS[0]], bind=self.engines[BANKS[0]])
        await self.sql(BANKS[1], "SELECT 1")
