"""Serves generated programs of helpers over HTTP. A helper is a session of SQLAlchemy.

Programs for asyncio run in SQLAlchemy's greenlets, as each method of AsyncSession does.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, NamedTuple

from sqlalchemy import create_engine, event, orm, text, util
from sqlalchemy.ext.asyncio import create_async_engine

import gavel
import gavel.sqlalchemy

# By the name of the library: the drivers for PostgreSQL and MySQL, and the begin event that sets the tenant.
LIBRARIES = {
    "sqlalchemy-psycopg": ("psycopg", "pymysql", "begin"),
    "sqlalchemy-psycopg2": ("psycopg2", "mysqldb", "after_begin"),
    "sqlalchemy-asyncpg": ("asyncpg", "", "begin"),
    "sqlalchemy-psycopg-asyncio": ("psycopg_async", "", "after_begin"),
}

Step = Mapping[str, Any]


class Place(NamedTuple):
    """The innermost helper or connection at one database, with the tenants that its listeners set."""

    session: orm.Session | None = None
    begin_key: str = ""
    acquire_key: str = ""


class ApplicationError(Exception):
    pass


sender: ContextVar[Place] = ContextVar("sender")
loop = asyncio.new_event_loop()


def set_at_begin(connection: Any) -> None:
    if key := sender.get(Place()).begin_key:
        connection.execute(text("SELECT set_config('app.tenant', :key, true)"), {"key": key})


def set_at_checkout(connection: Any, *_: object) -> None:
    if key := sender.get(Place()).acquire_key:
        connection.cursor().execute(f"SELECT set_config('app.tenant', '{key}', false)")
        connection.commit()


def reset_at_checkin(connection: Any, _: object) -> None:
    if connection is not None:
        connection.cursor().execute("RESET app.tenant")
        connection.commit()


class Application:
    """The pools of one library, with or without gavel."""

    def __init__(self, request: Mapping[str, Any]) -> None:
        postgres, mysql, begin_event = LIBRARIES[request["library"]]
        self.asynchronous = "async" in postgres
        create: Any = create_async_engine if self.asynchronous else create_engine
        engines = {
            name: create(re.sub(r"^\w+", f"mysql+{mysql}" if url[0] == "m" else f"postgresql+{postgres}", url),
                         pool_size=8, max_overflow=0)
            for name, url in request["databases"].items()
        }  # fmt: skip
        self.engines = {name: getattr(engine, "sync_engine", engine) for name, engine in engines.items()}
        self.client = None if request.get("control") else gavel.connect(engines, url=request["coordinators"])
        self.open_session = orm.sessionmaker(class_=gavel.sqlalchemy.Session if self.client else orm.Session)
        if begin_event == "after_begin":
            event.listen(self.open_session, "after_begin", lambda _, __, connection: set_at_begin(connection))
        for engine in self.engines.values():
            if engine.dialect.name == "postgresql":
                event.listen(engine, "checkout", set_at_checkout)
                event.listen(engine, "checkin", reset_at_checkin)
                if begin_event == "begin":
                    event.listen(engine, "begin", set_at_begin)


class Program:
    def __init__(self, application: Application) -> None:
        self.application = application
        self.outcomes: dict[str, dict[str, str]] = {}

    def run(self, step: Step, places: Mapping[str, Place]) -> None:
        for inner in step.get("steps") or ():
            getattr(self, f"do_{inner['do']}")(inner, places)

    def do_transaction(self, step: Step, places: Mapping[str, Place]) -> None:
        with self._open_block(step["timeout_ms"] / 1000):
            self.run(step, places)

    def do_helper(self, step: Step, places: Mapping[str, Place]) -> None:
        outer = places.get(step["at"], Place())
        with self.application.open_session.begin() as session:
            session.bind = self.application.engines[step["at"]]
            place = Place(session, step.get("key", ""), "" if outer.session else outer.acquire_key)
            self.run(step, {**places, step["at"]: place})

    def do_connection(self, step: Step, places: Mapping[str, Place]) -> None:
        """A block refuses engine.connect(), so each step takes its own connection, for the same tenant."""
        self.run(step, {**places, step["at"]: Place(acquire_key=step["key"])})

    def do_sql(self, step: Step, places: Mapping[str, Place]) -> None:
        statement = text(re.sub(r"\{(\w+)\}", lambda name: self.outcomes[name[1]]["message"], step["text"]))
        place = places.get(step["at"], Place())
        token = sender.set(place)
        try:
            with self._open_target(step["at"], place) as target:
                result = target.execute(statement)
                if step.get("name"):
                    self.outcomes[step["name"]] = {"kind": "ok", "message": result.scalar_one()}
        finally:
            sender.reset(token)

    def do_savepoint(self, step: Step, places: Mapping[str, Place]) -> None:
        session = places[step["at"]].session
        assert session
        with session.begin_nested():
            self.run(step, places)

    def do_parallel(self, step: Step, places: Mapping[str, Place]) -> None:
        parts = [{"steps": [inner]} for inner in step["steps"]]
        if self.application.asynchronous:
            tasks = (util.greenlet_spawn(self.run, part, places) for part in parts)
            errors = util.await_only(asyncio.gather(*tasks, return_exceptions=True))
        else:
            with ThreadPoolExecutor(len(parts)) as threads:
                jobs = [threads.submit(copy_context().run, self.run, part, places) for part in parts]
                errors = [job.exception() for job in jobs]
        for error in filter(None, errors):
            raise error

    def do_pause(self, step: Step, _: object) -> None:
        seconds = step["amount"] / 1000
        util.await_only(asyncio.sleep(seconds)) if self.application.asynchronous else time.sleep(seconds)

    def do_fail(self, *_: object) -> None:
        raise ApplicationError

    def do_try(self, step: Step, places: Mapping[str, Place]) -> None:
        try:
            self.run(step, places)
            outcome = {"kind": "ok"}
        except ApplicationError:
            outcome = {"kind": "application"}
        except Exception as error:
            outcome = {"kind": "other", "message": f"{error!r}, caused by {error.__cause__!r}"}
        self.outcomes[step["name"]] = outcome

    @contextlib.contextmanager
    def _open_block(self, timeout: float) -> Iterator[None]:
        client = self.application.client
        with contextlib.ExitStack() as stack:
            if client and self.application.asynchronous:
                block = client.transaction(*self.application.engines, timeout=timeout)
                util.await_only(block.__aenter__())
                stack.push(lambda *error: util.await_only(block.__aexit__(*error)))
            elif client:
                stack.enter_context(client.transaction(*self.application.engines, timeout=timeout))
            yield

    @contextlib.contextmanager
    def _open_target(self, bank: str, place: Place) -> Iterator[Any]:
        application = self.application
        if place.session:
            yield place.session
        elif application.client and not place.acquire_key:
            joined = application.client.join(bank)
            yield util.await_only(joined).sync_connection if application.asynchronous else joined
        else:
            with application.open_session(bind=application.engines[bank]) as session, session.begin():
                yield session


applications: dict[str, Application] = {}


def run(request: Mapping[str, Any]) -> object:
    key = repr([request.get(name) for name in ("library", "control", "coordinators", "databases")])
    if key not in applications:
        applications[key] = Application(request)
    program = Program(applications[key])
    if program.application.asynchronous:
        loop.run_until_complete(util.greenlet_spawn(program.run, request, {}))
    else:
        program.run(request, {})
    return program.outcomes


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        outcomes = run(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(outcomes).encode())

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    server = HTTPServer(("127.0.0.1", 0), Handler)
    print(f"listening http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
