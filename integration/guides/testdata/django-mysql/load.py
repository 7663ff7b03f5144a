"""Each worker moves 1 between the accounts with its number, and prints each attempt and its outcome."""

import os
import threading
from typing import Any
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import Error, close_old_connections, models, transaction

import gavel


def describe(resource: str) -> dict[str, Any]:
    url = urlsplit(os.environ[resource.upper()])
    return {
        "GAVEL_RESOURCE": resource, "NAME": url.path[1:], "HOST": url.hostname, "PORT": url.port,
        "USER": url.username, "PASSWORD": url.password, "CONN_MAX_AGE": None,
    }


DATABASES = {"default": describe("bank_a"), "billing": describe("bank_b")}
# {{django.md: gavel.django.mysql}}
settings.configure(DATABASES=DATABASES, GAVEL_TIMEOUT=5)
django.setup()


class Account(models.Model):
    bal = models.BigIntegerField()

    class Meta:
        app_label, db_table = "bank", "acct"


def run_transfers(id: int) -> None:
    steps = sorted([("default", -1), ("billing", 1)], reverse=id % 2 == 0)
    while True:
        os.write(1, b"<begun>\n")
        try:
            with transaction.atomic():
                for alias, amount in steps:
                    Account.objects.using(alias).filter(id=id).update(bal=models.F("bal") + amount)
            os.write(1, b"<committed>\n")
        except (gavel.Aborted, gavel.Refused, Error):
            os.write(1, b"<rolled back>\n")
        except gavel.InDoubt:
            os.write(1, b"<in doubt>\n")
        close_old_connections()


def exit_after(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    os._exit(1)


threading.excepthook = exit_after
workers = [threading.Thread(target=run_transfers, args=[id]) for id in range(1, 5)]
for worker in workers:
    worker.start()
workers[0].join()
