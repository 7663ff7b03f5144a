"""Runs with Django's own test runner, without a coordinator."""

import multiprocessing
from unittest import mock

from django.core import checks
from django.db import connections, transaction
from django.test import TestCase, TransactionTestCase

from ..models import Order
from . import blocks
from .combined.base import OtherCreation

# Unlike a forked worker, a spawned one does not inherit the test mode.
multiprocessing.set_start_method("spawn", force=True)


class TestWithRollback(blocks.Blocks, TestCase):
    def test_callbacks_can_be_captured(self) -> None:
        with self.captureOnCommitCallbacks(using="billing") as callbacks, transaction.atomic():
            transaction.on_commit(self.fail, "billing")
        self.assertEqual(callbacks, [self.fail])


class TestWithCommits(blocks.Blocks, TransactionTestCase):
    def test_other_backend_keeps_its_classes(self) -> None:
        self.assertIsInstance(connections["billing"].creation, OtherCreation)


class TestWithOneDatabase(TestCase):
    def test_forgotten_engine_causes_a_warning(self) -> None:
        for mirror, resource, expected in [(None, "c", 1), ("default", "c", 0), (None, "bank_a", 0)]:
            with mock.patch.dict(connections.settings["plain"], TEST={"MIRROR": mirror}, GAVEL_RESOURCE=resource):
                self.assertEqual([found.id for found in checks.run_checks()].count("gavel.W001"), expected)

    def test_other_database_is_not_needed(self) -> None:
        with self.assertNumQueries(1), transaction.atomic(savepoint=False):
            Order.objects.create()
        Order.objects.update_or_create(id=-1)
