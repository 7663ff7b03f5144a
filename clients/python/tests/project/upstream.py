"""Runs Django's own tests of transactions on gavel's ENGINE. The argument is the output of django-tests.sh."""

import sys

import django
from django.conf import settings

import gavel.django

from .engine.settings import DATABASES
from .runner import Runner

APPS = ["transactions", "transaction_hooks"]

sys.path.append(sys.argv[1])
settings.configure(DATABASES=DATABASES, INSTALLED_APPS=APPS)
django.setup()
runner = Runner(verbosity=0)
runner.setup_databases()

counts = []
for plain_commit in True, False:
    gavel.django.register(gavel.connect(plain_commit=plain_commit), "default")
    result = runner.run_suite(runner.build_suite(APPS))
    failed = len(result.errors + result.failures)
    counts.append(f"{result.testsRun - failed - len(result.skipped)} passed, {failed} failed")
print("plain: {}; two-phase: {}".format(*counts))
