"""Runs in test mode, without a coordinator."""

import multiprocessing

from django.db import transaction
from django.test import TestCase, TransactionTestCase

from gavel.django import atomic

from . import blocks

# Unlike a forked worker, a spawned one does not inherit the test mode.
multiprocessing.set_start_method("spawn", force=True)


class TestWithRollback(blocks.Blocks, TestCase):
    def test_callbacks_can_be_captured(self) -> None:
        with self.captureOnCommitCallbacks() as callbacks, atomic():
            transaction.on_commit(self.fail)
        self.assertEqual(callbacks, [self.fail])


class TestWithCommits(blocks.Blocks, TransactionTestCase):
    pass
