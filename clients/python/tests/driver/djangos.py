"""Django with gavel's engine. For the library django-registered, the process keeps Django's engine."""

from __future__ import annotations

import contextlib
import json
import sys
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
from gavel._scope import list_entered
from gavel.django import _registration

from .library import BANKS, Body, Library, Steps, parse_mysql_url, run_blocking

# The first alias needs GAVEL_RESOURCE, and the second is the name of its resource.
ALIASES = {"bank_a": "default", "bank_b": "bank_b"}
HAS_ENGINE = "django-registered" not in sys.argv
BACKENDS = "gavel.django" if HAS_ENGINE else "django.db.backends"
# A block with a shorter timeout is about that timeout, which transaction.atomic cannot set.
LONG_TIMEOUT = 60

settings.configure(
    DATABASES={name: {"ENGINE": f"{BACKENDS}.postgresql", "ATOMIC_REQUESTS": True} for name in ALIASES.values()},
    GAVEL_TIMEOUT=LONG_TIMEOUT,
    ROOT_URLCONF=__name__,
    LOGGING_CONFIG=None,
    MIDDLEWARE=[f"{__name__}.middleware"],
)
django.setup()

# The client of a thread's program, and the view of the request that the thread handles.
serving = threading.local()
# A project has one client, but the programs of this process run concurrently with different settings.
_find_client = _registration._find_client
_registration._find_client = lambda aliases: getattr(serving, "client", None) or _find_client(aliases)


def dispatch(request: Any) -> Any:
    return serving.view(request)


urlpatterns = [path("", dispatch)]


def middleware(get_response: Any) -> Any:
    inner = gavel.django.ServiceMiddleware(get_response)
    return inner if HAS_ENGINE else gavel.django.AtomicRequestsMiddleware(inner)


class Account(models.Model):  # type: ignore[misc]
    id = models.TextField(primary_key=True)
    bal = models.BigIntegerField()

    class Meta:
        app_label, db_table = "bank", "acct"


def describe(dsn: str) -> dict[str, Any]:
    url = urlsplit(dsn)
    if url.scheme == "mysql":
        return {"ENGINE": f"{BACKENDS}.mysql", "NAME": url.path[1:], "OPTIONS": parse_mysql_url(dsn)}
    return {
        "ENGINE": f"{BACKENDS}.postgresql", "HOST": url.hostname, "PORT": url.port, "USER": url.username,
        "PASSWORD": url.password, "NAME": url.path[1:],
    }  # fmt: skip


class CurrentTransaction:
    """Stands for the Transaction that transaction.atomic does not yield."""

    def __init__(self, client: gavel.Client) -> None:
        self.client = client

    def __getattr__(self, name: str) -> Any:
        with self.client.transaction() as tx:
            return getattr(tx, name)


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
        serving.client = self.client
        run_blocking(self.register(self.client))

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
            is_own = not HAS_ENGINE or database.gavel_is_local
            if is_own and database is self.at[BANKS[0]] and not database.savepoint_ids:
                signals.append("rollback" if kind or database.needs_rollback else "commit")
            original(block, kind, *rest)

        with mock.patch.object(transaction.Atomic, "__exit__", end):
            yield

    def run_view(self, client: gavel.Client, view: Callable[[], int]) -> int:
        with mock.patch.dict(vars(serving), view=lambda _: HttpResponse(status=view())):
            return int(WSGIHandler().get_response(RequestFactory().get("/")).status_code)

    def serve(self, client: gavel.Client, handle: Any) -> str:
        from . import services

        def view(request: Any) -> Any:
            status, body = run_blocking(handle(json.loads(request.body)))
            return HttpResponse(body, status=status)

        def app(environ: dict[str, Any], start_response: Any) -> Any:
            library = Atomic(self.databases)  # Django closes these connections after the request.
            library.client = client
            library.adopt_thread()
            with mock.patch.dict(vars(serving), view=view):
                return WSGIHandler()(environ, start_response)

        return services.start_wsgi(app)

    async def connect(self) -> None:
        """Django connects at the first query."""

    async def transaction(self, client: gavel.Client, body: Body, variant: str, retries: int, **options: Any) -> None:
        aliases = [ALIASES[bank] for bank in (*self.banks, *self.late_banks)]
        block = gavel.django.atomic(*aliases, retries=retries, **options)
        if variant == "inside_atomic":
            with transaction.atomic(), block as tx:
                await body(tx)
        elif variant == "autocommit_off":
            transaction.set_autocommit(False)
            try:
                with block as tx:
                    await body(tx)
            finally:
                transaction.set_autocommit(True)
        elif variant:
            await super().transaction(client, body, variant, retries, **options)
        elif retries:
            block(lambda: run_blocking(body(None)))()
        elif self.can_use_own_block(**options):
            with transaction.atomic(aliases[0]):
                await body(CurrentTransaction(client))
        else:
            with block as tx:
                await body(tx)

    def can_use_own_block(self, timeout: float, **options: Any) -> bool:
        """Reports whether the block needs no option, and may cover all databases from their first statement."""
        has_options = timeout < LONG_TIMEOUT or any(options.values())
        return bool(HAS_ENGINE and self.ambient) and not (has_options or self.has_separate_block)

    async def join_bank(self, tx: Any, bank: str) -> None:
        """The block has joined all of its aliases at its start."""

    async def local(self, at: str, steps: Steps) -> None:
        if not HAS_ENGINE or self.client._plain_commit or list_entered():
            await self.nested(at, steps)
            return
        # Without plain commit, the engine's block would be a transaction of gavel.
        transaction.set_autocommit(False, ALIASES[at])
        try:
            await steps()
            transaction.commit(ALIASES[at])
        finally:
            transaction.rollback(ALIASES[at])
            transaction.set_autocommit(True, ALIASES[at])

    async def sql(self, at: str, text: str) -> None:
        with connections[ALIASES[at]].cursor() as cursor:
            cursor.execute(text)

    async def add(self, at: str, account: str, amount: int) -> None:
        Account.objects.using(ALIASES[at]).filter(id=account).update(bal=models.F("bal") + amount)

    async def commit(self, at: str) -> None:
        transaction.commit(using=ALIASES[at])

    async def rollback(self, at: str) -> None:
        """Django forbids rollback() within an atomic block. Applications use set_rollback, which raises no error."""
        if self.ambient:
            transaction.set_rollback(True, using=ALIASES[at])
        else:
            connections[ALIASES[at]].connection.rollback()

    async def nested(self, at: str, steps: Steps) -> None:
        with transaction.atomic(using=ALIASES[at]):
            await steps()

    def add_hook(self, when: str, at: str, steps: Steps) -> None:
        transaction.on_commit(lambda: run_blocking(steps()), using=ALIASES[at])
