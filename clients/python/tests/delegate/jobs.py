"""A Django project with unchanged Procrastinate. An order enqueues a job at bank_a, and writes an invoice at bank_b.

`python jobs.py COUNT` counts how often the invoice is still missing when the job arrives. With `--outbox`, it works
without a delegate.
"""

from __future__ import annotations

import importlib
import os
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

import django
import psycopg
from django.conf import settings
from django.core.management import call_command
from django.db import connections, transaction

import gavel.django

A, B = os.environ["BANK_A"], os.environ["BANK_B"]
LISTEN = "LISTEN procrastinate_any_queue_v1"
FIND_INVOICE = "SELECT 1 FROM ledger WHERE transfer = %s"


def describe_database(resource: str) -> dict[str, Any]:
    url = urlsplit(os.environ[resource.upper()])
    return {
        "ENGINE": "gavel.django.postgresql", "GAVEL_RESOURCE": resource, "NAME": url.path[1:],
        "HOST": url.hostname, "PORT": url.port, "USER": url.username, "PASSWORD": url.password,
    }  # fmt: skip


DATABASES = {"default": describe_database("bank_a"), "billing": describe_database("bank_b")}
settings.configure(DATABASES=DATABASES, INSTALLED_APPS=["procrastinate.contrib.django"], USE_TZ=True)
django.setup()
call_command("migrate", verbosity=0)
app = importlib.import_module("procrastinate.contrib.django").app


def wait_for_commits() -> None:
    """Is the recipe of the guide."""
    with gavel.django.atomic("default", "billing", global_isolation="read committed"):
        for alias in "default", "billing":
            connections[alias].cursor().execute("SELECT 1")


def has_invoice(order: str) -> bool:
    with transaction.atomic(using="billing"), connections["billing"].cursor() as cursor:
        cursor.execute(FIND_INVOICE, [order])
        return cursor.fetchone() is not None


def report_invoice(order: str, waits: bool) -> None:
    if waits:
        wait_for_commits()
    print("found" if has_invoice(order) else "missing", flush=True)


task = app.task(name="report_invoice")(report_invoice)


def place_order(order: str, *, waits: bool = False, uses_outbox: bool = False) -> None:
    with transaction.atomic():
        if uses_outbox:
            connections["default"].cursor().execute("SET LOCAL search_path = public, gavel, pg_catalog")
        task.defer(order=order, waits=waits)
        connections["billing"].cursor().execute("INSERT INTO ledger VALUES (%s)", [order])


def count_at_listener(count: int, *, uses_outbox: bool) -> int:
    """The listener reads the invoice at once, so no worker is faster."""

    def is_missing(order: str) -> bool:
        assert list(listener.notifies(timeout=60, stop_after=1))
        return not billing.execute(FIND_INVOICE, [order]).rowcount

    missing = 0
    with psycopg.connect(A, autocommit=True) as listener, psycopg.connect(B, autocommit=True) as billing:
        listener.execute(LISTEN)
        with ThreadPoolExecutor(1) as thread:
            for _ in range(count):
                result = thread.submit(is_missing, order := uuid.uuid4().hex)
                place_order(order, uses_outbox=uses_outbox)
                missing += result.result()
    return missing


def count_at_worker(count: int, *, waits: bool, uses_outbox: bool) -> int:
    """Each order finds the worker idle. The first order only waits for the worker's start."""
    connections["default"].cursor().execute("DELETE FROM procrastinate_jobs")
    with subprocess.Popen([sys.executable, __file__, "worker"], stdout=subprocess.PIPE, text=True) as worker:
        assert worker.stdout
        try:
            reports = []
            for _ in range(count + 1):
                place_order(uuid.uuid4().hex, waits=waits, uses_outbox=uses_outbox)
                reports.append(worker.stdout.readline().strip())
                await_idle_worker()
        finally:
            worker.kill()
    assert set(reports) <= {"found", "missing"}, reports
    return reports[1:].count("missing")


def await_idle_worker() -> None:
    with connections["default"].cursor() as cursor:
        is_busy = True
        while is_busy:
            cursor.execute("SELECT pg_sleep(0.02), count(*) FROM procrastinate_jobs WHERE status IN ('todo', 'doing')")
            is_busy = cursor.fetchone()[1] > 0


if __name__ == "__main__" and sys.argv[1] == "worker":
    call_command("procrastinate", "worker")
elif __name__ == "__main__":
    total, outbox = int(sys.argv[1]), "--outbox" in sys.argv
    print(f"of {total} jobs, the invoice was missing")
    print("at a bare listener:", count_at_listener(total, uses_outbox=outbox))
    print("in a task:", count_at_worker(total, waits=False, uses_outbox=outbox))
    print("in a task that waits:", count_at_worker(total, waits=True, uses_outbox=outbox))
