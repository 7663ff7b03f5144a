"""The steps of a program."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import http.client
import os
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import gavel.testing

from .library import BANKS, Library, run_blocking

Step = dict[str, Any]

threads = ThreadPoolExecutor(200)
servers: dict[gavel.Client, str] = {}


class ApplicationError(Exception):
    pass


KINDS = (
    (gavel.Committed, "committed"),  # In Django, it also has the class of the callback's error.
    (ApplicationError, "application"),
    (gavel.LockHeld, "lock_held"),
    (gavel.LockLost, "lock_lost"),
    (gavel.Refused, "refused"),
    (gavel.Aborted, "aborted"),
    (gavel.InDoubt, "in_doubt"),
    (gavel.Heuristic, "heuristic"),
)


def describe(error: Exception) -> dict[str, Any]:
    # SQLAlchemy and Django wrap the driver's error.
    codes = (getattr(e, name, None) for e in (error, error.__cause__) for name in ("sqlstate", "pgcode"))
    return {
        "kind": next((name for kind, name in KINDS if isinstance(error, kind)), "other"),
        "sqlstate": next(filter(None, codes), ""),
        "wait_sql": getattr(error, "wait_sql", None),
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
    def __init__(
        self,
        client: gavel.Client,
        library: Library,
        take_library: Callable[[], contextlib.AbstractContextManager[Library]],
    ) -> None:
        self.take_library = take_library
        self.response = {"status": 200, "amount": 0}
        self.client = client
        self.library = library
        self.outcomes: dict[str, dict[str, Any]] = {}
        self.spawned: list[asyncio.Future[None] | Future[None]] = []

    async def run(self, steps: list[Step]) -> object:
        await self.steps({"steps": steps}, None)
        for task in self.spawned:
            await task if isinstance(task, asyncio.Future) else task.result()
        return self.outcomes

    async def steps(self, outer: Step, tx: Any) -> None:
        for step in outer.get("steps", ()):
            await getattr(self, f"do_{step['do']}")(step, tx)

    def on(self, library: Library) -> Program:
        program = copy.copy(self)
        program.library = library
        return program

    async def do_transaction(self, step: Step, outer: Any) -> None:
        library, variant = self.library, step.get("variant", "")
        before = library.banks, library.late_banks
        library.banks = step.get("resources") or BANKS
        library.late_banks = [inner["at"] for inner in step.get("steps", ()) if inner["do"] == "join"]
        library.has_separate_block = any(inner.get("variant") == "separate" for inner in step.get("steps", ()))
        options = {"separate": True} if variant == "separate" else {}
        if step.get("key"):
            options["idempotency_key"] = step["key"]
        way_to_join = "" if variant in ("separate", "listener", "too-old") else variant
        try:
            with library.set_up_variant(variant):
                await library.transaction(
                    self.client, partial(self.steps, step), way_to_join, step.get("retries", 0),
                    timeout=step["timeout_ms"] / 1000, isolation=step.get("isolation"),
                    global_isolation=step.get("global_isolation"), **options,
                )  # fmt: skip
        finally:
            library.banks, library.late_banks = before
            if outer is None:
                library.remove_hooks()

    async def do_join(self, step: Step, tx: Any) -> None:
        await (self.library.join_again if self.library.ambient else self.library.join_bank)(tx, step["at"])

    async def do_execute(self, step: Step, _: Any) -> None:
        statements = [gavel.Statement(s["at"], s["text"], [*map(float, s.get("floats", ()))]) for s in step["steps"]]
        self.client.execute(*statements, key=step.get("key"), group=step.get("group", False))

    async def do_autocommit(self, step: Step, _: Any) -> None:
        await self.library.run_autocommit(step["at"], step["text"])

    async def do_local(self, step: Step, _: Any) -> None:
        async with self.library.unjoined(step["at"]) as library:
            await library.local(step["at"], partial(self.on(library).steps, step, None))

    async def do_unjoined(self, step: Step, tx: Any) -> None:
        await self.do_local({**step, "steps": [{**step, "do": "sql"}]}, tx)

    async def do_watch(self, step: Step, tx: Any) -> None:
        signals: list[str] = []
        with self.library.watch(signals):
            await self.steps(step, tx)
        self.outcomes["signals"] = {"kind": "ok", "message": " ".join(signals)}

    async def do_fixture(self, step: Step, tx: Any) -> None:
        if self.library.has_test_fixture or not self.client._registry.is_test_mode:
            async with self.library.fixture() as library:
                await self.on(library).steps(step, tx)
            return
        block = {"do": "transaction", "timeout_ms": 600_000}
        steps = [{**block, "steps": [inner]} if inner["do"] == "sql" else inner for inner in step["steps"]]
        fixture = gavel.testing.rollback_async if self.library.asynchronous else gavel.testing.rollback
        async with self.library.within(fixture(self.client)):
            await self.steps({"steps": steps}, tx)

    async def do_interrupt(self, step: Step, tx: Any) -> None:
        calls, package = 0, os.path.dirname(gavel.__file__)

        def trace(frame: Any, *_: object) -> None:
            nonlocal calls
            calls += frame.f_code.co_filename.startswith(package)
            if calls == step["amount"]:
                self.outcomes["interrupted"] = {"kind": "ok"}
                raise ApplicationError("the time limit has expired")

        sys.settrace(trace)
        try:
            await self.steps(step, tx)
        finally:
            sys.settrace(None)
            self.library.reset_after_interrupt()

    async def do_view(self, step: Step, _: Any) -> None:
        def view() -> int:
            run_blocking(self.steps(step, None))
            return self.response["status"]

        self.outcomes["status"] = {"kind": "ok", "message": str(self.library.run_view(self.client, view))}

    async def do_request(self, step: Step, _: Any) -> None:
        from . import services

        kind = "async httpx" if self.library.asynchronous else "requests" if self.library.uses_requests else "httpx"
        await services.post(kind, step["url"], step["payload"])

    async def do_serve(self, *_: Any) -> None:
        async def handle(body: Step) -> tuple[int, bytes]:
            with self.take_library() as library:
                program = Program(self.client, library, self.take_library)
                await program.steps(body, None)
                return program.response["status"], bytes(program.response["amount"])

        if self.client not in servers:
            servers[self.client] = self.library.serve(self.client, handle)
        self.outcomes["url"] = {"kind": "ok", "message": servers[self.client]}

    async def do_respond(self, step: Step, _: Any) -> None:
        self.response.update(status=step["status"], amount=step.get("amount", 0))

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
            self.outcomes[step["name"]] = {**describe(error), "native": self.library.native(error)}

    async def do_add(self, step: Step, _: Any) -> None:
        await (await self.library.handle(step["at"])).add(step["at"], step["account"], step["amount"])

    async def do_sql(self, step: Step, _: Any) -> None:
        await (await self.library.handle(step["at"])).sql(step["at"], step["text"])

    async def do_fail(self, *_: Any) -> None:
        raise ApplicationError("the application has failed")

    async def do_call(self, step: Step, _: Any) -> None:
        if self.library.asynchronous:
            await asyncio.wrap_future(threads.submit(get, step["url"]))
        else:
            get(step["url"])

    async def do_commit(self, step: Step, _: Any) -> None:
        await (await self.library.handle(step["at"])).commit(step["at"])

    async def do_rollback(self, step: Step, _: Any) -> None:
        await (await self.library.handle(step["at"])).rollback(step["at"])

    async def do_nested(self, step: Step, tx: Any) -> None:
        await (await self.library.handle(step["at"])).nested(step["at"], partial(self.steps, step, tx))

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
            tx.publish(
                step["at"], step["topic"], step.get("payload", ""), key=step.get("key", ""), headers=step.get("headers")
            )
        )
