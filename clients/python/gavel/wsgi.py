"""WSGI middleware that runs a request in the transaction of the calling service.

app.wsgi_app = gavel.wsgi.Middleware(app.wsgi_app, client)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from http import HTTPStatus
from typing import Any

from ._branch.enlistment import Isolation
from ._client import Client
from ._core.part import Rejected, Verdict, check_response_size, read_part
from ._errors import log
from ._tasks import run_blocking
from ._transport.votes import VOTES_HEADER

__all__ = ["Middleware"]

_Application = Callable[[dict[str, Any], Any], Iterable[bytes]]


class Middleware:
    """Buffers the response until the application has returned and its work is prepared.

    An exception or a status of 400 or above rolls the work back. A request without a transaction passes through.
    `isolation` is the level of the work in a caller's transaction, and defaults to that of each connection.
    """

    def __init__(self, app: _Application, client: Client, *, isolation: Isolation | None = None) -> None:
        self._app = app
        self._client = client
        self._isolation = isolation

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        response = _Response()
        try:
            part = read_part(
                self._client,
                environ.get("HTTP_GAVEL_TRANSACTION_ID"),
                environ.get("HTTP_GAVEL_DEADLINE"),
                self._isolation,
            )
        except Rejected as rejected:
            return response.send(start_response, Verdict("", rejected.status, str(rejected).encode()))
        if part is None:
            return self._app(environ, start_response)
        try:
            part.enter()
            status = response.record(self._app, environ)
        except BaseException as error:
            verdict = run_blocking(part.finish(0, "", error))
            if not isinstance(error, Exception):
                raise
            # The server's own error page would lack the votes, whose SQLSTATE lets the caller retry.
            log.exception("the handler of a request in %s has failed", part.scope)
        else:
            verdict = run_blocking(part.finish(status, response.get_content_type(), None))
        return response.send(start_response, verdict)


class _Response:
    def __init__(self) -> None:
        self._status = "0"
        self._headers: list[tuple[str, str]] = []
        self._body = bytearray()

    def record(self, app: _Application, environ: dict[str, Any]) -> int:
        """Runs the application, and returns its status."""
        chunks = app(environ, self._start_response)
        try:
            for chunk in chunks:
                self._write_chunk(chunk)
        finally:
            if hasattr(chunks, "close"):
                chunks.close()
        return int(self._status[:3])

    def get_content_type(self) -> str:
        return next((value for name, value in self._headers if name.lower() == "content-type"), "")

    def send(self, start_response: Any, verdict: Verdict) -> list[bytes]:
        if verdict.status:
            status = f"{verdict.status} {HTTPStatus(verdict.status).phrase}"
            self._start_response(status, [("Content-Type", "text/plain; charset=utf-8")])(verdict.body)
        headers = [header for header in self._headers if header[0].lower() != VOTES_HEADER.lower()]
        start_response(self._status, [*headers, (VOTES_HEADER, verdict.votes)])
        return [bytes(self._body)]

    def _start_response(
        self, status: str, headers: list[tuple[str, str]], exc_info: object = None
    ) -> Callable[[bytes], None]:
        self._status, self._headers = status, headers
        self._body.clear()
        return self._write_chunk

    def _write_chunk(self, chunk: bytes) -> None:
        check_response_size(len(self._body) + len(chunk))
        self._body += chunk
