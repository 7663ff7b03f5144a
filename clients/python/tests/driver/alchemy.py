"""SQLAlchemy. Its variants share the drivers between them: psycopg 3, psycopg2 and asyncpg."""

from __future__ import annotations

import functools
import uuid
from typing import Any

import sqlalchemy
from sqlalchemy import BigInteger, Column, Text, create_engine, event, util
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base

from .library import BANKS, Library, Steps, run_blocking


def define_account() -> Any:
    columns = {"id": Column(Text, primary_key=True), "bal": Column(BigInteger)}
    return type("Account", (declarative_base(),), {"__tablename__": "acct", **columns})


ACCOUNTS = {bank: define_account() for bank in BANKS}


@functools.cache
def make_engine(kind: Any, dsn: str, has_pooler: bool) -> Any:
    arguments: dict[str, Any] = {}
    if has_pooler and kind.driver == "psycopg":
        arguments = {"prepare_threshold": None}
    if has_pooler and kind.driver == "asyncpg":
        arguments = {"statement_cache_size": 0, "prepared_statement_name_func": lambda: f"s{uuid.uuid4().hex}"}
        arguments["prepared_statement_cache_size"] = 0
    create: Any = create_async_engine if kind.asynchronous else create_engine
    url = dsn.replace("postgres://", f"postgresql+{kind.driver}://")
    return create(url, pool_use_lifo=True, connect_args=arguments)


class Alchemy(Library):
    version = sqlalchemy.__version__
    driver = "psycopg"

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        super().__init__(databases, has_pooler)
        kind: Any = type(self)
        self.engines = {bank: make_engine(kind, dsn, has_pooler) for bank, dsn in databases.items()}
        self.hooks: list[tuple[Any, str, Any]] = []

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

    async def join_mysql(self, tx: Any) -> None:
        await self.join_new(tx, Session(create_engine("mysql+pymysql://", creator=lambda: None)))


class AsyncSessions(Sessions):
    asynchronous = True
    driver = "asyncpg"

    async def join_unawaited(self, tx: Any) -> None:
        tx.join(BANKS[0], self.at[BANKS[0]])
        await self.sql(BANKS[0], "SELECT 1")


class Binds(Sessions):
    """One session for both banks."""

    driver = "psycopg"

    async def connect(self) -> None:
        self.at = self.at or dict.fromkeys(BANKS, Session(binds={ACCOUNTS[b]: self.engines[b] for b in BANKS}))

    async def join_bank(self, tx: Any, bank: str) -> None:
        tx.join(bank, self.at[bank], bind=self.engines[bank] if bank == BANKS[0] else ACCOUNTS[bank])

    async def join_half(self, tx: Any) -> None:
        tx.join(BANKS[0], self.at[BANKS[0]], bind=self.engines[BANKS[0]])
        await self.sql(BANKS[1], "SELECT 1")
