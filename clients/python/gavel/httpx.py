"""Transports that carry the current transaction to other services.

web = httpx.Client(transport=gavel.httpx.Transport())
"""

from __future__ import annotations

import httpx

from ._core.call import limit_timeout, send_request
from ._tasks import run_blocking

__all__ = ["AsyncTransport", "Transport"]


class Transport(httpx.BaseTransport):
    """Wraps `base`, which defaults to httpx.HTTPTransport(). Outside a transaction, requests pass through.

    After a failed request, a status of 400 or above, or a response without votes, the transaction can only roll back.
    """

    def __init__(self, base: httpx.BaseTransport | None = None) -> None:
        self._base = base or httpx.HTTPTransport()

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        async def send(left: float | None) -> httpx.Response:
            return self._base.handle_request(_limit_timeouts(request, left))

        return run_blocking(send_request(request, send, asynchronous=False))

    def close(self) -> None:
        self._base.close()


class AsyncTransport(httpx.AsyncBaseTransport):
    """Is `Transport` for httpx.AsyncClient."""

    def __init__(self, base: httpx.AsyncBaseTransport | None = None) -> None:
        self._base = base or httpx.AsyncHTTPTransport()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        async def send(left: float | None) -> httpx.Response:
            return await self._base.handle_async_request(_limit_timeouts(request, left))

        return await send_request(request, send, asynchronous=True)

    async def aclose(self) -> None:
        await self._base.aclose()


def _limit_timeouts(request: httpx.Request, left: float | None) -> httpx.Request:
    if left is not None:
        given = request.extensions.get("timeout", {})
        timeouts = {phase: limit_timeout(given.get(phase), left) for phase in ("connect", "read", "write", "pool")}
        request.extensions = {**request.extensions, "timeout": timeouts}
    return request
