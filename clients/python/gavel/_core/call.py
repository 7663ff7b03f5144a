"""A request to another service, which takes part in the current transaction."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar
from urllib.parse import urlsplit

from .._errors import is_retryable
from .._scope import current_scope
from .._transport.votes import DEADLINE_HEADER, ID_HEADER, VOTES_HEADER, VOTES_IN_HEADER, decode_votes
from .commit import Committer

R = TypeVar("R")

# The callee's deadline is up to this much earlier, in seconds, so its error arrives before the caller's timeout.
_RESPONSE_MARGIN = 0.25


async def send_request(request: Any, send: Callable[[float | None], Awaitable[R]], *, asynchronous: bool) -> R:
    """Sends a request of httpx or requests. `send` gets the time that the transaction has left, in seconds."""
    # With headers that were copied from an incoming request, the callee would join without the caller's knowledge.
    for header in ID_HEADER, DEADLINE_HEADER:
        request.headers.pop(header, None)
    scope = current_scope()
    if scope is None:
        return await send(None)
    committer: Committer = scope.owner
    url = urlsplit(str(request.url))
    name = f"{request.method} {url.netloc.rpartition('@')[2]}{url.path}"
    response: Any = None
    scope.pending_calls.append(name)
    try:
        scope.check()
        committer.require_mode(asynchronous)
        await committer.begin_call()
        left = max(scope.deadline - time.monotonic(), 0.001)
        if not scope.is_test_mode:
            request.headers[ID_HEADER] = scope.id
            request.headers[VOTES_IN_HEADER] = "header"  # Neither library can read trailers.
            request.headers[DEADLINE_HEADER] = str(max(int((left - min(left / 10, _RESPONSE_MARGIN)) * 1000), 1))
        response = result = await send(left)
        _record_response(committer, name, response.status_code, response.headers.get(VOTES_HEADER, ""))
        return result
    except BaseException as error:
        if scope.open and not scope.has_failed():
            scope.fail(f"{name} has failed: {error!r}", cause=error)
        if response is not None:
            await response.aclose() if asynchronous else response.close()
        raise
    finally:
        scope.finished_calls += 1
        scope.pending_calls.remove(name)


def limit_timeout(timeout: float | None, left: float) -> float:
    return left if timeout is None else min(timeout, left)


def _record_response(committer: Committer, name: str, status: int, header: str) -> None:
    """Raises if the response looks like a success, but the transaction cannot commit."""
    scope = committer.scope
    try:
        votes = [] if scope.is_test_mode else decode_votes(scope.id, header)
    except ValueError as error:
        votes = []
        if status < 400:
            raise scope.fail(
                f"the response to {name} has no valid {VOTES_HEADER} header ({error}): give the service gavel's "
                "middleware, or send the request within gavel.detached(); the response of a service in Go must have "
                "at most 16 MiB"
            ) from None
    for vote in votes:
        if vote["vote"] == "VOTE_NO":
            code = vote["sqlstate"]
            scope.fail(f"{name} cannot commit: {vote['reason']}", sqlstate=code, retryable=is_retryable("", code))
        elif committer.remote_votes.setdefault(vote["branch"], vote) is not vote:
            scope.fail(f"{name} has repeated the vote of an earlier response: do not cache it, and install one hook")
    if status >= 400:
        scope.fail(f"{name} was answered with status {status}")
    else:
        scope.check()
