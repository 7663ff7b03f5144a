"""Runs a project's tests without a coordinator. Only `manage.py test` reads this setting.

TEST_RUNNER = "gavel.django.test.Runner"
"""

from __future__ import annotations

import contextlib
from typing import Any

from django.test.runner import DiscoverRunner, ParallelTestSuite, RemoteTestRunner

from ..testing import local_commits
from ._registration import get_client

__all__ = ["Runner"]


class _WorkerRunner(RemoteTestRunner):  # type: ignore[misc]
    def run(self, test: Any) -> Any:
        # A worker that is spawned instead of forked has a new client.
        with local_commits(get_client()):
            return super().run(test)


class _ParallelSuite(ParallelTestSuite):  # type: ignore[misc]
    runner_class = _WorkerRunner


class Runner(DiscoverRunner):  # type: ignore[misc]
    """Is Django's runner within `gavel.testing.local_commits` of the registered client."""

    parallel_test_suite = _ParallelSuite

    def setup_test_environment(self, **kwargs: Any) -> None:
        self._test_mode = contextlib.ExitStack()
        self._test_mode.enter_context(local_commits(get_client()))
        super().setup_test_environment(**kwargs)

    def teardown_test_environment(self, **kwargs: Any) -> None:
        with self._test_mode:
            super().teardown_test_environment(**kwargs)
