"""Middleware for ATOMIC_REQUESTS, and for requests within the transaction of a calling service."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from django.core.handlers import base
from django.db import connections, transaction
from django.http import HttpResponse

from .._client import Client
from .._core.part import Part, Rejected, read_part
from .._libraries.django import EXEMPT_VIEW, HANDLER, enter_database, list_aliases
from .._libraries.django_engine import cover_databases, list_engine_aliases
from .._tasks import run_blocking
from .._transport.votes import DEADLINE_HEADER, ID_HEADER, VOTES_HEADER
from ._atomic import Atomic
from ._blocks import open_request_block
from ._registration import get_client

_View = Callable[..., Any]

_running: ContextVar[AtomicRequestsMiddleware | None] = ContextVar("gavel_atomic_requests", default=None)


class AtomicRequestsMiddleware:
    """Makes the blocks of ATOMIC_REQUESTS at the registered databases one transaction.

    As in Django, the transaction encloses only the view, so the position in MIDDLEWARE does not matter.
    """

    #: The timeout of a view's transaction, in seconds. A subclass may change it.
    timeout = 30.0

    def __init__(self, get_response: _View, client: Client | None = None) -> None:
        self._get_response = get_response
        self._client = client or get_client()
        patch_handler()

    def __call__(self, request: Any) -> Any:
        token = _running.set(self)
        try:
            return self._get_response(request)
        finally:
            _running.reset(token)

    def _wrap_view(self, view: _View) -> _View:
        return _make_atomic(view, list_aliases(self._client._registry), self._open_block)

    @contextlib.contextmanager
    def _open_block(self, aliases: list[str], exempt: set[str]) -> Iterator[None]:
        # In a called service, a savepoint would hide the view's rollback from the caller.
        with Atomic(aliases, self._client, {"timeout": self.timeout}, savepoint=False) as tx:
            cover_databases(tx._require_blocking().scope, exempt)
            yield


def _make_atomic(view: _View, candidates: list[str], create_block: Callable[[list[str], set[str]], Any]) -> _View:
    """Replaces Django's blocks for ATOMIC_REQUESTS at some databases by one block."""
    exempt: set[str] = getattr(view, "_non_atomic_requests", set())
    aliases = [a for a in candidates if connections.settings[a]["ATOMIC_REQUESTS"] and a not in exempt]
    if not aliases or base.iscoroutinefunction(view):  # Django refuses an async view.
        return view

    @functools.wraps(view)
    def atomic_view(*args: Any, **kwargs: Any) -> Any:
        with create_block(aliases, exempt):
            return view(*args, **kwargs)

    vars(atomic_view)["_non_atomic_requests"] = {*exempt, *aliases}
    return atomic_view


@functools.cache
def patch_handler() -> None:
    """Django has no hook around a view. Calling it from process_view would skip later middleware, such as CSRF."""
    HANDLER.require(base.BaseHandler)
    EXEMPT_VIEW.require(transaction.non_atomic_requests(lambda: None))
    original = base.BaseHandler.make_view_atomic

    def make_view_atomic(handler: Any, view: _View, *args: Any, **kwargs: Any) -> Any:
        middleware = _running.get()
        aliases = [alias for alias in list_engine_aliases() if connections.settings[alias]["AUTOCOMMIT"]]
        view = middleware._wrap_view(view) if middleware else _make_atomic(view, aliases, open_request_block)
        return original(handler, view, *args, **kwargs)

    base.BaseHandler.make_view_atomic = make_view_atomic


class ServiceMiddleware:
    """Runs a request in the transaction of the calling service. A request without a transaction passes through.

    Put it last in MIDDLEWARE, after authentication. A status of 400 or above rolls the work back.
    """

    def __init__(self, get_response: _View, client: Client | None = None) -> None:
        self._get_response = get_response
        self._client = client or get_client()
        # Django's own blocks for ATOMIC_REQUESTS would be savepoints, and could roll back one database unnoticed.
        self._get_atomic_response = AtomicRequestsMiddleware(get_response, self._client)

    def __call__(self, request: Any) -> Any:
        try:
            part = read_part(self._client, request.headers.get(ID_HEADER), request.headers.get(DEADLINE_HEADER))
        except Rejected as rejected:
            return _create_response(rejected.status, str(rejected))
        if part is None:
            return self._get_response(request)
        try:
            response = self._run_in_part(part, request)
        except BaseException as error:
            run_blocking(part.finish(0, "", error))
            raise
        verdict = run_blocking(part.finish(response.status_code, response.get("Content-Type", ""), None))
        if verdict.status:
            response = _create_response(verdict.status, verdict.body)
        response[VOTES_HEADER] = verdict.votes
        return response

    def _run_in_part(self, part: Part, request: Any) -> Any:
        part.enter()
        for alias in list_aliases(self._client._registry):
            enter_database(connections[alias], part.scope)
        response = self._get_atomic_response(request)
        if response.streaming:
            part.scope.fail("a streaming response would run after the vote: return an HttpResponse")
        return response


def _create_response(status: int, text: str | bytes) -> Any:
    return HttpResponse(text, status=status, content_type="text/plain; charset=utf-8")
