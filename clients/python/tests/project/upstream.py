"""Runs Django's own tests of transactions with gavel's atomic. The argument is the output of django-tests.sh."""

import collections
import contextlib
import itertools
import sys
import types
import unittest
from unittest import mock

import django
from django.conf import settings
from django.db import transaction
from django.test import TestCase
from django.test.utils import iter_test_cases

import gavel.django
import gavel.testing

from .runner import Runner
from .settings import describe

APPS = ["transactions", "transaction_hooks"]

sys.path.append(sys.argv[1])
settings.configure(DATABASES={"default": describe("bank_a")}, INSTALLED_APPS=APPS)
django.setup()
client = gavel.Client(plain_commit=False)
gavel.django.register(client, "default")
runner = Runner(verbosity=0)
runner.setup_databases()

# Only the tests get gavel's atomic. The ORM and TestCase keep Django's, as they do in an application.
replacement = types.SimpleNamespace(**{**vars(transaction), "atomic": gavel.django.atomic})
counts: collections.Counter[str] = collections.Counter()
for kind, tests in itertools.groupby(iter_test_cases(runner.build_suite(APPS)), type):
    is_test_mode = issubclass(kind, TestCase)
    with gavel.testing.local_commits(client) if is_test_mode else contextlib.nullcontext():
        with mock.patch(f"{kind.__module__}.transaction", replacement):
            result = unittest.TestSuite(tests).run(unittest.TestResult())
    problems = result.errors + result.failures
    counts["passed in test mode" if is_test_mode else "passed"] += result.testsRun - len(problems + result.skipped)
    for test, trace in problems:
        if kind.__name__ == "AtomicWithoutAutocommitTests" and "has autocommit turned off" in trace:
            counts["refused"] += 1
        else:
            counts["failed"] += 1
            print(test, trace)
print(", ".join(f"{counts[name]} {name}" for name in ("passed", "passed in test mode", "refused", "failed")))
