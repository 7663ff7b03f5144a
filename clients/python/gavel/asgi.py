"""ASGI middleware that runs a request in the transaction of the calling service.

app.add_middleware(gavel.asgi.Middleware, client=client)
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Awaitable, Callable
from typing import Any

from ._branch.enlistment import Isolation
from ._client import Client
from ._core.part import Part, Rejected, Verdict, check_response_size, read_part
from ._scope import detached
from ._tasks import run_blocking, run_in_thread, run_to_end
from ._transport.votes import DEADLINE_HEADER, ID_HEADER, VOTES_HEADER

__all__ = ["Middleware"]


class Middleware:
    """Buffers the response until the application has returned and its work is prepared.

    An exception or a status of 400 or above rolls the work back. A request without a transaction passes through.
    `isolation` is the level of the work in a caller's transaction, and defaults to that of each connection.
    """

    def __init__(
        self, app: Callable[[Any, Any, Any], Awaitable[None]], client: Client, *, isolation: Isolation | None = None
    ) -> None:
        self._app = app
        self._client = client
        self._isolation = isolation

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        id = _get_header(scope, ID_HEADER) if scope["type"] == "http" else None
        try:
            part = read_part(self._client, id, id and _get_header(scope, DEADLINE_HEADER), self._isolation)
        except Rejected as rejected:
            await _Response().send(send, Verdict("", rejected.status, str(rejected).encode()))
            return
        # A server can pass the context of a request on to the next request of the connection.
        with contextlib.nullcontext() if id and not part else detached():
            await (self._serve_part(part, scope, receive, send) if part else self._app(scope, receive, send))

    async def _serve_part(self, part: Part, scope: Any, receive: Any, send: Any) -> None:
        response = _Response()
        part.enter()
        try:
            await self._app(scope, receive, response.record)
        except BaseException as error:
            verdict = await _finish_part(part, response, error)
            if isinstance(error, Exception):
                await response.send(send, verdict, should_close=True)
            raise
        await response.send(send, await _finish_part(part, response, None))


class _Response:
    def __init__(self) -> None:
        self.start: Any = {}
        #: It is 0 until the body is complete.
        self.status = 0
        self._messages: list[Any] = []
        self._size = 0

    async def record(self, message: Any) -> None:
        if message["type"] == "http.response.start":
            self.start = {**message, "headers": list(message.get("headers", ()))}
        elif self.start:  # Early hints are useless for a buffered response.
            self._size += len(message.get("body", b""))
            check_response_size(self._size)
            self._messages.append(message)
            self.status = 0 if message.get("more_body") else self.start["status"]

    async def send(self, send: Any, verdict: Verdict, *, should_close: bool = False) -> None:
        """`should_close` announces that the server closes the connection, as it does after an exception."""
        start, messages, name = self.start, self._messages, VOTES_HEADER.lower().encode()
        if verdict.status:
            start = {"status": verdict.status, "headers": [(b"content-type", b"text/plain; charset=utf-8")]}
            messages = [{"type": "http.response.body", "body": verdict.body}]
        headers = [header for header in start["headers"] if header[0].lower() != name]
        if should_close:
            headers.append((b"connection", b"close"))
        await send({**start, "type": "http.response.start", "headers": [*headers, (name, verdict.votes.encode())]})
        for message in messages:
            await send(message)


async def _finish_part(part: Part, response: _Response, error: BaseException | None) -> Verdict:
    async def finish() -> Verdict:
        ending = part.finish(response.status, _get_header(response.start, "Content-Type") or "", error)
        if part.scope.asynchronous:
            return await ending
        return await asyncio.wrap_future(run_in_thread(contextvars.copy_context().run, run_blocking, ending))

    try:
        return await run_to_end(finish(), lambda: part.scope.fail("its request was cancelled"))
    finally:
        part.scope.leave()


def _get_header(message: Any, name: str) -> str | None:
    wanted = name.lower().encode()
    values = [value for key, value in message.get("headers", ()) if key.lower() == wanted]
    return b",".join(values).decode("latin-1") if values else None
