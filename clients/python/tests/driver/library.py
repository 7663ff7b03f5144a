"""What a program needs of a library."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any

import gavel

BANKS = ("bank_a", "bank_b")

Steps = Callable[[], Coroutine[Any, Any, None]]
Body = Callable[[Any], Coroutine[Any, Any, None]]


def run_blocking(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Programs are coroutines for all libraries. Those of a blocking library never suspend."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("a blocking program has suspended")


class Library:
    """Connections to both banks, which one program has at a time."""

    version = ""
    asynchronous = False

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        #: Users of pgbouncer switch prepared statements off.
        self.has_pooler = has_pooler
        #: The current transaction joins these banks at its start, and the late ones within its block.
        self.banks: Sequence[str] = BANKS
        self.late_banks: Sequence[str] = ()
        self.databases = databases
        #: What joins, by bank.
        self.at: dict[str, Any] = {}

    async def connect(self) -> None:
        """Makes the connections that are missing or closed."""
        raise NotImplementedError

    async def transaction(self, client: gavel.Client, body: Body, variant: str, retries: int, **options: Any) -> None:
        async def work(tx: Any) -> None:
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

    async def join_set_before(self, tx: Any) -> None:
        await self.begin(BANKS[0])
        await self.sql(BANKS[0], "SET LOCAL lock_timeout = '77s'")
        await self.join(tx)

    async def join_level_before(self, tx: Any) -> None:
        await self.begin(BANKS[0])
        await self.sql(BANKS[0], "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        await self.join(tx)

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
        await self.sql(at, "RELEASE inner_block")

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
