"""Django loads the backend from within the first block of this program. The argument says how that block ends."""

import contextlib
import sys

import django
from django.conf import settings
from django.db import IntegrityError, connections, transaction

from .settings import DATABASES

settings.configure(DATABASES=DATABASES)
django.setup()
assert "gavel.django" not in sys.modules
with contextlib.suppress(KeyError, IntegrityError), transaction.atomic():
    connections["default"].cursor().execute("INSERT INTO project_order DEFAULT VALUES")
    with transaction.atomic(), connections["billing"].cursor() as cursor:
        cursor.execute("INSERT INTO project_invoice VALUES (DEFAULT, %s)", [-1 if sys.argv[1] == "dangle" else None])
    if sys.argv[1] == "close":
        connections["default"].close()
    if sys.argv[1] == "raise":
        raise KeyError
with transaction.atomic(durable=True):
    connections["default"].cursor().execute("SELECT 1")
