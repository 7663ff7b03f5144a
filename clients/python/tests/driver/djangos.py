"""Django: gavel.django.atomic, and the driver's connections within Django's own atomic blocks."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any
from unittest import mock
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.db import Error, IntegrityError, connections, models, transaction
from django.db.utils import ConnectionHandler
from django.http import HttpResponse
from django.test import RequestFactory
from django.urls import path

import gavel.django
import gavel.psycopg2

from .library import BANKS, Body, Library, Steps, parse_mysql_url, run_blocking

# The first alias needs GAVEL_RESOURCE, and the second is the name of its resource.
ALIASES = {"bank_a": "default", "bank_b": "bank_b"}

settings.configure(
    DATABASES={name: {"ENGINE": "django.db.backends.postgresql", "ATOMIC_REQUESTS": True} for name in ALIASES.values()},
    ROOT_URLCONF=__name__,
    LOGGING_CONFIG=None,
    MIDDLEWARE=[f"{__name__}.middleware"],
)
django.setup()

# The client and the view of the request that a thread handles.
serving = threading.local()


def dispatch(request: Any) -> Any:
    return serving.view(request)


urlpatterns = [path("", dispatch)]


def middleware(get_response: Any) -> Any:
    inner = gavel.django.ServiceMiddleware(get_response, serving.client)
    return gavel.django.AtomicRequestsMiddleware(inner, serving.client)


class Account(models.Model):  # type: ignore[misc]
    id = models.TextField(primary_key=True)
    bal = models.BigIntegerField()

    class Meta:
        app_label, db_table = "bank", "acct"


def describe(dsn: str) -> dict[str, Any]:
    url = urlsplit(dsn)
    if url.scheme == "mysql":
        return {"ENGINE": "django.db.backends.mysql", "NAME": url.path[1:], "OPTIONS": parse_mysql_url(dsn)}
    # Django supports psycopg 3 since 4.2.
    options = {"connection_factory": gavel.psycopg2.Connection} if django.VERSION < (4, 2) else {}
    return {
        "ENGINE": "django.db.backends.postgresql", "HOST": url.hostname, "PORT": url.port, "USER": url.username,
        "PASSWORD": url.password, "NAME": url.path[1:], "OPTIONS": options,
    }  # fmt: skip


class Atomic(Library):
    version = django.__version__
    package = "django"
    error_classes = (IntegrityError, Error)
    uses_requests = has_test_fixture = True

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        super().__init__(databases, has_pooler)
        self.create_connections()

    def create_connections(self) -> None:
        entries = {ALIASES[bank]: describe(dsn) for bank, dsn in self.databases.items()}
        entries["default"]["GAVEL_RESOURCE"] = "bank_a"
        handler = ConnectionHandler(entries)
        for bank, alias in ALIASES.items():
            self.at[bank] = handler.create_connection(alias)
            self.at[bank].inc_thread_sharing()

    def adopt_thread(self) -> None:
        if hasattr(serving, "view"):
            return  # The request already has connections.
        for bank, alias in ALIASES.items():
            connections[alias] = self.at[bank]
        if self.ambient:  # The connections may be older than the first registration.
            run_blocking(self.register(self.ambient))

    def reset_after_interrupt(self) -> None:
        for database in self.at.values():
            database.close()
        self.create_connections()

    async def register(self, client: gavel.Client) -> None:
        gavel.django.register(client, *ALIASES.values())

    async def handle(self, at: str) -> Library:
        return self

    @contextlib.asynccontextmanager
    async def unjoined(self, at: str) -> AsyncIterator[Library]:
        yield self

    @contextlib.asynccontextmanager
    async def fixture(self) -> AsyncIterator[Library]:
        with contextlib.ExitStack() as blocks:
            for alias in ALIASES.values():
                block = transaction.atomic(alias)
                block._from_testcase = True
                blocks.enter_context(block)
                blocks.callback(transaction.set_rollback, True, alias)
            yield self

    @contextlib.contextmanager
    def watch(self, signals: list[str]) -> Iterator[None]:
        """Observes the end of a block as django-cachalot does."""
        original = transaction.Atomic.__exit__

        def end(block: Any, kind: Any, *rest: Any) -> None:
            database = transaction.get_connection(block.using)
            if database is self.at[BANKS[0]] and not database.savepoint_ids:
                signals.append("rollback" if kind or database.needs_rollback else "commit")
            original(block, kind, *rest)

        with mock.patch.object(transaction.Atomic, "__exit__", end):
            yield

    def run_view(self, client: gavel.Client, view: Callable[[], int]) -> int:
        with mock.patch.dict(vars(serving), client=client, view=lambda _: HttpResponse(status=view())):
            return int(WSGIHandler().get_response(RequestFactory().get("/")).status_code)

    def serve(self, client: gavel.Client, handle: Any) -> str:
        from . import services

        def view(request: Any) -> Any:
            status, body = run_blocking(handle(json.loads(request.body)))
            return HttpResponse(body, status=status)

        def app(environ: dict[str, Any], start_response: Any) -> Any:
            Atomic(self.databases).adopt_thread()  # Django closes these connections after the request.
            with mock.patch.dict(vars(serving), client=client, view=view):
                return WSGIHandler()(environ, start_response)

        return services.start_wsgi(app)

    async def connect(self) -> None:
        """Django connects at the first query."""

    async def transaction(self, client: gavel.Client, body: Body, variant: str, retries: int, **options: Any) -> None:
        aliases = [ALIASES[bank] for bank in (*self.banks, *self.late_banks)]
        block = gavel.django.atomic(*aliases, client=client, retries=retries, **options)
        if variant == "inside_atomic":
            with transaction.atomic(), block as tx:
                await body(tx)
        elif variant:
            await super().transaction(client, body, variant, retries, **options)
        elif retries:
            block(lambda: run_blocking(body(None)))()
        else:
            with block as tx:
                await body(tx)

    async def join_connection(self, tx: Any) -> None:
        await super().join_bank(tx, BANKS[0])

    async def join_bank(self, tx: Any, bank: str) -> None:
        """The block has joined all of its aliases at its start."""

    async def local(self, at: str, steps: Steps) -> None:
        await self.nested(at, steps)

    async def sql(self, at: str, text: str) -> None:
        with connections[ALIASES[at]].cursor() as cursor:
            cursor.execute(text)

    async def add(self, at: str, account: str, amount: int) -> None:
        Account.objects.using(ALIASES[at]).filter(id=account).update(bal=models.F("bal") + amount)

    async def commit(self, at: str) -> None:
        transaction.commit(using=ALIASES[at])

    async def rollback(self, at: str) -> None:
        # Django forbids rollback() within an atomic block, and has this in its place.
        transaction.set_rollback(True, using=ALIASES[at])

    async def nested(self, at: str, steps: Steps) -> None:
        with transaction.atomic(using=ALIASES[at]):
            await steps()

    def add_hook(self, when: str, at: str, steps: Steps) -> None:
        transaction.on_commit(lambda: run_blocking(steps()), using=ALIASES[at])


class Raw(Atomic):
    async def transaction(self, client: gavel.Client, body: Body, variant: str, retries: int, **options: Any) -> None:
        with transaction.atomic(using=ALIASES[BANKS[0]]), transaction.atomic(using=ALIASES[BANKS[1]]):
            await Library.transaction(self, client, body, variant, retries, **options)

    async def join_bank(self, tx: Any, bank: str) -> None:
        # Within atomic() the wrapper stands for its connection.
        tx.join(bank, self.at[bank].connection if bank == BANKS[0] else self.at[bank])

    async def rollback(self, at: str) -> None:
        self.at[at].connection.rollback()
