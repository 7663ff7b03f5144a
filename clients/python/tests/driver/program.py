"""The steps of a program."""

from __future__ import annotations

import asyncio
import contextvars
import http.client
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import gavel

from .library import BANKS, Library, run_blocking

Step = dict[str, Any]

threads = ThreadPoolExecutor(200)


class ApplicationError(Exception):
    pass


KINDS = (
    (ApplicationError, "application"),
    (gavel.LockHeld, "lock_held"),
    (gavel.LockLost, "lock_lost"),
    (gavel.Refused, "refused"),
    (gavel.Aborted, "aborted"),
    (gavel.InDoubt, "in_doubt"),
    (gavel.Heuristic, "heuristic"),
    (gavel.Committed, "committed"),
)


def describe(error: Exception) -> dict[str, Any]:
    # SQLAlchemy and Django wrap the driver's error.
    codes = (getattr(e, name, None) for e in (error, error.__cause__) for name in ("sqlstate", "pgcode"))
    return {
        "kind": next((name for kind, name in KINDS if isinstance(error, kind)), "other"),
        "sqlstate": next(filter(None, codes), ""),
        "retryable": gavel.retryable(error),
        "message": f"{type(error).__name__}: {error}",
    }


def get(url: str) -> None:
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc)
    try:
        connection.request("GET", parts.path)
        connection.getresponse().read()
    finally:
        connection.close()


class Program:
    def __init__(self, client: gavel.Client, library: Library) -> None:
        self.client = client
        self.library = library
        self.outcomes: dict[str, dict[str, Any]] = {}
        self.spawned: list[asyncio.Future[None] | Future[None]] = []

    async def run(self, steps: list[Step]) -> object:
        self.library.adopt_thread()
        await self.steps({"steps": steps}, None)
        for task in self.spawned:
            await task if isinstance(task, asyncio.Future) else task.result()
        return self.outcomes

    async def steps(self, outer: Step, tx: Any) -> None:
        for step in outer.get("steps", ()):
            await getattr(self, f"do_{step['do']}")(step, tx)

    async def do_transaction(self, step: Step, _: Any) -> None:
        self.library.banks = step.get("resources") or BANKS
        self.library.late_banks = [inner["at"] for inner in step.get("steps", ()) if inner["do"] == "join"]
        try:
            await self.library.transaction(
                self.client, partial(self.steps, step), step.get("variant", ""), step.get("retries", 0),
                timeout=step["timeout_ms"] / 1000, isolation=step.get("isolation"),
                global_isolation=step.get("global_isolation"),
            )  # fmt: skip
        finally:
            self.library.remove_hooks()

    async def do_join(self, step: Step, tx: Any) -> None:
        await self.library.join_bank(tx, step["at"])

    async def do_execute(self, step: Step, _: Any) -> None:
        statements = [gavel.Statement(s["at"], s["text"], [*map(float, s.get("floats", ()))]) for s in step["steps"]]
        self.client.execute(*statements, key=step.get("key"), group=step.get("group", False))

    async def do_autocommit(self, step: Step, _: Any) -> None:
        await self.library.run_autocommit(step["at"], step["text"])

    async def do_local(self, step: Step, _: Any) -> None:
        await self.library.local(step["at"], partial(self.steps, step, None))

    async def do_locked(self, step: Step, tx: Any) -> None:
        block = self.client.lock(step["name"], ttl=step["ttl_ms"] / 1000, wait=step.get("wait_ms", 0) / 1000)
        async with self.library.within(block) as lock:
            self.outcomes["token"] = {"kind": "ok", "message": str(lock.token)}
            await self.steps(step, tx)

    async def do_try(self, step: Step, tx: Any) -> None:
        try:
            await self.steps(step, tx)
            self.outcomes[step["name"]] = {"kind": "ok"}
        except Exception as error:
            self.outcomes[step["name"]] = describe(error)

    async def do_add(self, step: Step, _: Any) -> None:
        await self.library.add(step["at"], step["account"], step["amount"])

    async def do_sql(self, step: Step, _: Any) -> None:
        await self.library.sql(step["at"], step["text"])

    async def do_fail(self, *_: Any) -> None:
        raise ApplicationError("the application has failed")

    async def do_call(self, step: Step, _: Any) -> None:
        if self.library.asynchronous:
            await asyncio.wrap_future(threads.submit(get, step["url"]))
        else:
            get(step["url"])

    async def do_commit(self, step: Step, _: Any) -> None:
        await self.library.commit(step["at"])

    async def do_rollback(self, step: Step, _: Any) -> None:
        await self.library.rollback(step["at"])

    async def do_nested(self, step: Step, tx: Any) -> None:
        await self.library.nested(step["at"], partial(self.steps, step, tx))

    async def do_spawn(self, step: Step, tx: Any) -> None:
        def in_thread() -> None:
            self.library.adopt_thread()
            run_blocking(self.steps(step, tx))

        if self.library.asynchronous:
            self.spawned.append(asyncio.create_task(self.steps(step, tx)))
        else:
            in_context: Callable[[], None] = partial(contextvars.copy_context().run, in_thread)
            self.spawned.append(threads.submit(in_context))

    async def do_before_commit(self, step: Step, tx: Any) -> None:
        self.library.add_hook(step["do"], step["at"], partial(self.steps, step, tx))

    do_after_commit = do_before_commit

    async def do_publish(self, step: Step, tx: Any) -> None:
        await self.library.result(
            tx.publish(step["at"], step["topic"], step["payload"], key=step["key"], headers=step["headers"])
        )
