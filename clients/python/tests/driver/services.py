"""HTTP clients with gavel's hooks, and servers with its middleware."""

from __future__ import annotations

import asyncio
import json
import socket
import socketserver
import threading
from collections.abc import Callable, Coroutine
from typing import Any
from wsgiref import simple_server

import httpx
import requests
import uvicorn

import gavel.asgi
import gavel.httpx
import gavel.requests
import gavel.wsgi

#: Runs the body of a request, and returns the status and body of the response.
Handler = Callable[[Any], Coroutine[Any, Any, tuple[int, bytes]]]

_httpx = httpx.Client(transport=gavel.httpx.Transport(), timeout=None, trust_env=False)
_async_httpx = httpx.AsyncClient(transport=gavel.httpx.AsyncTransport(), timeout=None, trust_env=False)
_requests = requests.Session()
_requests.trust_env = False
_requests.mount("http://", gavel.requests.Adapter())


async def post(kind: str, url: str, payload: str) -> None:
    response: httpx.Response | requests.Response
    if kind == "requests":
        response = _requests.post(url, data=payload)
    elif kind == "httpx":
        response = _httpx.post(url, content=payload)
    else:
        response = await _async_httpx.post(url, content=payload)
    try:
        response.raise_for_status()
    except (httpx.HTTPError, requests.HTTPError) as error:
        error.args = (f"{error}: {response.text}",)  # The body has the service's reason.
        raise


class _Server(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    request_queue_size = 128


class _QuietHandler(simple_server.WSGIRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def start_wsgi(app: Any) -> str:
    server = simple_server.make_server("127.0.0.1", 0, app, _Server, _QuietHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def serve_wsgi(client: gavel.Client, handle: Callable[[Any], tuple[int, bytes]]) -> str:
    def app(environ: dict[str, Any], start_response: Any) -> list[bytes]:
        status, body = handle(json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))))
        start_response(f"{status} Status", [])
        return [body]

    return start_wsgi(gavel.wsgi.Middleware(app, client))


def serve_asgi(client: gavel.Client, handle: Handler, loop: asyncio.AbstractEventLoop) -> str:
    async def app(_: object, receive: Any, send: Any) -> None:
        messages = [await receive()]
        while messages[-1].get("more_body"):
            messages.append(await receive())
        status, body = await handle(json.loads(b"".join(message["body"] for message in messages)))
        await send({"type": "http.response.start", "status": status})
        await send({"type": "http.response.body", "body": body})

    listener = socket.create_server(("127.0.0.1", 0))
    config = uvicorn.Config(gavel.asgi.Middleware(app, client), lifespan="off", log_config=None, timeout_keep_alive=600)
    asyncio.run_coroutine_threadsafe(uvicorn.Server(config).serve([listener]), loop)
    return f"http://127.0.0.1:{listener.getsockname()[1]}"
