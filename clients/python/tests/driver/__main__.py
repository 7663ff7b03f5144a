"""Serves programs over HTTP."""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import gavel.testing

from .library import Library, loop, run_blocking
from .program import Program, describe

# By the name of the library: the module and the class.
LIBRARIES = {
    "psycopg": ("bare", "Psycopg"),
    "psycopg-autocommit": ("bare", "PsycopgAutocommit"),
    "psycopg-traced": ("bare", "PsycopgTraced"),
    "psycopg2": ("bare", "Psycopg2"),
    "psycopg2-plain": ("bare", "Psycopg2Plain"),
    "pymysql": ("mysqls", "Pymysql"),
    "mysqlclient": ("mysqls", "Mysqlclient"),
    "psycopg-asyncio": ("bare_asyncio", "Psycopg"),
    "asyncpg": ("bare_asyncio", "Asyncpg"),
    "sqlalchemy-connection": ("alchemy", "Connections"),
    "sqlalchemy-session": ("alchemy", "Sessions"),
    "sqlalchemy-binds": ("alchemy", "Binds"),
    "sqlalchemy-asyncio-connection": ("alchemy", "AsyncConnections"),
    "sqlalchemy-asyncio-session": ("alchemy", "AsyncSessions"),
    "django": ("djangos", "Atomic"),
    "django-registered": ("djangos", "Atomic"),
    "debian-psycopg": ("bare", "Psycopg"),
    "debian-sqlalchemy": ("alchemy", "Sessions"),
}

# The arguments name the libraries of this process. A late import would use up the timeout of a program.
classes: dict[str, type[Library]] = {
    name: getattr(importlib.import_module(f"driver.{LIBRARIES[name][0]}"), LIBRARIES[name][1]) for name in sys.argv[1:]
}
clients: dict[str, gavel.Client] = {}
idle: dict[str, list[Library]] = {}
clients_mutex = threading.Lock()
test_modes = contextlib.ExitStack()
if importlib.util.find_spec("uvicorn"):
    importlib.import_module("driver.services")


def create_client(request: dict[str, Any]) -> gavel.Client:
    settings = {
        "url": request["coordinators"],
        "tls": request.get("tls"),
        "token": Path(request["token_file"]).read_text if request.get("token_file") else request.get("token"),
        "patience": request["patience_ms"] / 1000,
        "connect_timeout": request["connect_timeout_ms"] / 1000,
        "global_isolation": request.get("global_isolation", "none"),
    }
    return gavel.connect(**settings) if request.get("plain_commit") else gavel.connect(**settings, plain_commit=False)


def get_client(request: dict[str, Any]) -> gavel.Client:
    ignored = ["steps"] if request.get("registered") else ["steps", "databases"]
    key = repr({name: value for name, value in request.items() if name not in ignored})
    if key not in clients:
        clients[key] = create_client(request)
        if request.get("registered"):
            with take_library(request, clients[key]) as library:
                complete(library, library.register(clients[key]))
        if request.get("test_mode"):
            test_modes.enter_context(gavel.testing.local_commits(clients[key]))
    return clients[key]


def run(request: dict[str, Any]) -> object:
    try:
        with clients_mutex:
            client = get_client(request)
    except Exception as error:
        return {"client": describe(error)}
    with take_library(request, client) as library:
        return complete(library, Program(client, library, partial(take_library, request, client)).run(request["steps"]))


def complete(library: Library, work: Any) -> object:
    return asyncio.run_coroutine_threadsafe(work, loop).result() if library.asynchronous else run_blocking(work)


@contextlib.contextmanager
def take_library(request: dict[str, Any], client: gavel.Client) -> Iterator[Library]:
    stack = idle.setdefault(repr((request["library"], request["databases"])), [])
    try:
        library = stack.pop()
    except IndexError:
        library = classes[request["library"]](request["databases"], request.get("pooler", False))
    library.client, library.ambient = client, client if request.get("registered") else None
    try:
        library.adopt_thread()
        yield library
    finally:
        stack.append(library)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer({name: kind.version for name, kind in classes.items()})

    def do_POST(self) -> None:
        self.answer(run(json.loads(self.rfile.read(int(self.headers["Content-Length"])))))

    def answer(self, body: object) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


loop.set_default_executor(ThreadPoolExecutor(200))
threading.Thread(target=loop.run_forever, daemon=True).start()
server = Server(("127.0.0.1", 0), Handler)
print(f"listening http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
