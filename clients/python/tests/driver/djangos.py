"""Django: gavel.django.atomic, and the driver's connections within Django's own atomic blocks."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import connections, models, transaction
from django.db.utils import ConnectionHandler

import gavel.django

from .library import BANKS, Body, Library, Steps, run_blocking

# The first alias needs GAVEL_RESOURCE, and the second is the name of its resource.
ALIASES = {"bank_a": "default", "bank_b": "bank_b"}

settings.configure(DATABASES={alias: {"ENGINE": "django.db.backends.postgresql"} for alias in ALIASES.values()})
django.setup()


class Account(models.Model):  # type: ignore[misc]
    id = models.TextField(primary_key=True)
    bal = models.BigIntegerField()

    class Meta:
        app_label, db_table = "bank", "acct"


def describe(dsn: str) -> dict[str, Any]:
    url = urlsplit(dsn)
    return {
        "ENGINE": "django.db.backends.postgresql", "HOST": url.hostname, "PORT": url.port, "USER": url.username,
        "PASSWORD": url.password, "NAME": url.path[1:],
    }  # fmt: skip


class Atomic(Library):
    version = django.__version__

    def __init__(self, databases: dict[str, str], has_pooler: bool = False) -> None:
        super().__init__(databases, has_pooler)
        entries = {ALIASES[bank]: describe(dsn) for bank, dsn in databases.items()}
        entries["default"]["GAVEL_RESOURCE"] = "bank_a"
        handler = ConnectionHandler(entries)
        for bank, alias in ALIASES.items():
            self.at[bank] = handler.create_connection(alias)
            self.at[bank].inc_thread_sharing()

    def adopt_thread(self) -> None:
        for bank, alias in ALIASES.items():
            connections[alias] = self.at[bank]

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
