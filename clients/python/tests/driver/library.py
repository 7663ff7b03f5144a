"""What a program needs of a library."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import importlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import gavel

BANKS = ("bank_a", "bank_b")

Steps = Callable[[], Coroutine[Any, Any, None]]
Body = Callable[[Any], Coroutine[Any, Any, None]]

loop = asyncio.new_event_loop()
# By library and address. All clients of a library share them.
_pools: dict[tuple[type, str], Any] = {}


def run_blocking(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Programs are coroutines for all libraries. Those of a blocking library never suspend."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("a blocking program has suspended")


def parse_mysql_url(dsn: str) -> dict[str, Any]:
    url, multi_statements, found_rows = urlsplit(dsn), 1 << 16, 2
    return {
        "host": url.hostname, "port": url.port, "user": url.username, "database": url.path[1:],
        "client_flag": multi_statements | found_rows, **dict(parse_qsl(url.query)),
    }  # fmt: skip


class Library:
    """Connections to both banks, which one program has at a time."""

    version = ""
    asynchronous = False
    #: The package whose version the client checks.
    package = ""
    #: The library's classes for a violated constraint, and for any error.
    error_classes: Any = ((), ())
    uses_requests = False
    #: The test mode uses `fixture`, and not gavel.testing.rollback.
    has_test_fixture = False
    #: The client of the current program.
    client: gavel.Client

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        #: Users of pgbouncer switch prepared statements off.
        self.has_pooler = has_pooler
        #: The current transaction joins these banks at its start, and the late ones within its block.
        self.banks: Sequence[str] = BANKS
        self.late_banks: Sequence[str] = ()
        self.has_separate_block = False
        self.databases = databases
        #: What joins, by bank.
        self.at: dict[str, Any] = {}
        #: If it is set, the steps take their handles from this client's context.
        self.ambient: gavel.Client | None = None

    async def register(self, client: gavel.Client) -> None:
        for bank in BANKS:
            client.register(bank, await self.get_pool(bank))

    async def get_pool(self, bank: str) -> Any:
        key = type(self), self.databases[bank]
        if key not in _pools:
            _pools[key] = await self.create_pool(self.databases[bank])
        return _pools[key]

    async def create_pool(self, dsn: str) -> Any:
        raise NotImplementedError

    def borrow(self, pool: Any) -> Any:
        """Returns a block with a connection or session, as code without gavel gets it."""
        raise NotImplementedError

    def using(self, handles: dict[str, Any]) -> Library:
        library = copy.copy(self)
        library.at, library.ambient = handles, None
        return library

    async def handle(self, at: str) -> Library:
        """Returns the library on which a step at a bank runs."""
        return self.using({at: await self.result(self.ambient.join(at))}) if self.ambient else self

    @contextlib.asynccontextmanager
    async def unjoined(self, at: str) -> AsyncIterator[Library]:
        """Yields the library on which a local transaction runs."""
        if not self.ambient:
            yield self
            return
        async with self.within(self.borrow(await self.get_pool(at))) as connection:
            yield self.using(dict.fromkeys(BANKS, connection))

    def fixture(self) -> contextlib.AbstractAsyncContextManager[Library]:
        """Returns a block within transactions of the library, which it rolls back."""
        raise NotImplementedError

    def watch(self, signals: list[str]) -> contextlib.AbstractContextManager[None]:
        raise NotImplementedError

    def set_up_variant(self, variant: str) -> contextlib.AbstractContextManager[Any]:
        if variant == "too-old":
            return mock.patch.object(importlib.import_module(self.package), "__version__", "0.1")
        return contextlib.nullcontext()

    def run_view(self, client: gavel.Client, view: Callable[[], int]) -> int:
        """Runs a view behind the middleware. Both return a status."""
        raise NotImplementedError

    def reset_after_interrupt(self) -> None:
        """May replace the connections."""

    def native(self, error: Exception) -> str:
        names = zip(("integrity", "error"), self.error_classes)
        return next((name for name, kind in names if isinstance(error, kind)), "")

    def serve(self, client: gavel.Client, handle: Any) -> str:
        """Starts a server, and returns its URL. `handle` is a services.Handler."""
        from . import services

        if self.asynchronous:
            return services.serve_asgi(client, handle, loop)
        return services.serve_wsgi(client, lambda body: run_blocking(handle(body)))

    async def connect(self) -> None:
        """Makes the connections that are missing or closed."""
        raise NotImplementedError

    async def transaction(self, client: gavel.Client, body: Body, variant: str, retries: int, **options: Any) -> None:
        async def work(tx: Any) -> None:
            if self.ambient:
                await body(tx)
                return
            await self.connect()
            if variant == "statements":
                await self.by_hand(tx, body)
                return
            await (getattr(self, f"join_{variant}".replace("-", "_")) if variant else self.join)(tx)
            await body(tx)

        if self.asynchronous and retries:
            await client.run_async(work, *self.banks, retries=retries, **options)
        elif self.asynchronous:
            async with client.transaction(*self.banks, **options) as async_tx:
                await work(async_tx)
        elif retries:
            client.run(lambda tx: run_blocking(work(tx)), *self.banks, retries=retries, **options)
        else:
            with client.transaction(*self.banks, **options) as tx:
                await work(tx)

    async def join(self, tx: Any) -> None:
        for bank in self.banks:
            await self.join_bank(tx, bank)

    async def join_bank(self, tx: Any, bank: str) -> None:
        await self.result(tx.join(bank, self.at[bank]))

    async def join_again(self, tx: Any, bank: str) -> None:
        handle = (await self.handle(bank)).at[bank]
        assert await self.result(tx.join(bank)) is await self.result(tx.join(bank, handle)) is handle

    async def join_set_before(self, tx: Any) -> None:
        await self.begin_with("SET LOCAL lock_timeout = '77s'")
        await self.join(tx)

    async def join_level_before(self, tx: Any) -> None:
        await self.begin_with("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        await self.join(tx)

    async def begin_with(self, text: str) -> None:
        await self.begin(BANKS[0])
        await self.sql(BANKS[0], text)

    async def join_twice(self, tx: Any) -> None:
        for bank in BANKS:
            await self.result(tx.join(bank, self.at[BANKS[0]]))

    async def by_hand(self, tx: Any, body: Body) -> None:
        try:
            for bank in self.banks:
                await self.begin(bank)
                for statement in await self.result(tx.begin_statements(bank)):
                    await self.sql(bank, statement)
            await body(tx)
            for bank in self.banks:
                for statement in await self.result(tx.prepare_statements(bank)):
                    await self.sql(bank, statement)
        finally:
            for bank in self.banks:
                await self.rollback(bank)

    async def local(self, at: str, steps: Steps) -> None:
        await self.connect()
        await self.begin(at)
        try:
            await steps()
            await self.commit(at)
        except Exception:
            await self.rollback(at)
            raise

    async def begin(self, at: str) -> None:
        """Most libraries begin at the first statement."""

    async def sql(self, at: str, text: str) -> None:
        raise NotImplementedError

    async def run_autocommit(self, at: str, text: str) -> None:
        raise NotImplementedError

    async def add(self, at: str, account: str, amount: int) -> None:
        raise NotImplementedError

    async def commit(self, at: str) -> None:
        await self.result(self.at[at].commit())

    async def rollback(self, at: str) -> None:
        await self.result(self.at[at].rollback())

    async def nested(self, at: str, steps: Steps) -> None:
        await self.sql(at, "SAVEPOINT inner_block")
        try:
            await steps()
        except Exception:
            await self.sql(at, "ROLLBACK TO inner_block")
            raise
        await self.sql(at, "RELEASE SAVEPOINT inner_block")

    def add_hook(self, when: str, at: str, steps: Steps) -> None:
        raise NotImplementedError

    def remove_hooks(self) -> None:
        """Is called at the end of each transaction."""

    def adopt_thread(self) -> None:
        """Gives the connections to the current thread."""

    async def result(self, value: Awaitable[Any]) -> Any:
        """Returns the result of a call of the library or the client."""
        return await value if self.asynchronous else value

    @contextlib.asynccontextmanager
    async def within(self, block: Any) -> AsyncIterator[Any]:
        if self.asynchronous:
            async with block as value:
                yield value
        else:
            with block as value:
                yield value
