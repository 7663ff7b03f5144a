"""Django wraps a view before it has loaded the backend. The second call stands for a concurrent first request."""

import contextlib
import sys

import django
from django.conf import settings
from django.core.handlers.base import BaseHandler
from django.db import connections, transaction

from .settings import DATABASES


def view() -> None:
    connections["shop"].cursor().execute("INSERT INTO project_order DEFAULT VALUES")
    connections["billing"].cursor().execute("INSERT INTO project_invoice DEFAULT VALUES")
    raise KeyError


settings.configure(DATABASES={**DATABASES, "default": DATABASES["plain"], "shop": DATABASES["default"]})
django.setup()
atomic_view = BaseHandler().make_view_atomic(transaction.non_atomic_requests("billing")(view))
assert "gavel.django" not in sys.modules
for _ in range(2):
    with contextlib.suppress(KeyError):
        atomic_view()
