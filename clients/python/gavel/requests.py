"""An adapter that carries the current transaction to other services.

session.mount("http://billing/", gavel.requests.Adapter())
"""

from __future__ import annotations

from typing import Any

from requests import PreparedRequest, Response
from requests.adapters import BaseAdapter, HTTPAdapter

from ._core.call import limit_timeout, send_request
from ._tasks import run_blocking

__all__ = ["Adapter"]


class Adapter(BaseAdapter):
    """Wraps `base`, which defaults to HTTPAdapter(). Outside a transaction, requests pass through.

    After a failed request, a status of 400 or above, or a response without votes, the transaction can only roll back.
    """

    def __init__(self, base: BaseAdapter | None = None) -> None:
        super().__init__()
        self._base = base or HTTPAdapter()

    def send(
        self, request: PreparedRequest, stream: bool = False, timeout: Any = None, *args: Any, **kwargs: Any
    ) -> Response:
        # A redirect copies the original request, and may lead to a host without this adapter.
        request = request.copy()

        async def send(left: float | None) -> Response:
            return self._base.send(request, stream, _limit_timeouts(timeout, left), *args, **kwargs)

        return run_blocking(send_request(request, send, asynchronous=False))

    def close(self) -> None:
        self._base.close()


def _limit_timeouts(timeout: Any, left: float | None) -> Any:
    if left is None:
        return timeout
    if hasattr(timeout, "clone"):  # It is a urllib3.Timeout.
        timeout = timeout.clone()
        timeout.total = limit_timeout(timeout.total, left)
        return timeout
    return tuple(limit_timeout(phase, left) for phase in (timeout if isinstance(timeout, tuple) else [timeout] * 2))
