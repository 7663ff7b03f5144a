"""Uses each library without each private name. Every case needs a process, so only the soak runs this module."""

from __future__ import annotations

import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from test_private_names import describe_refusal, list_declarations

from gavel._libraries.asyncpg import _PROTOCOL


def use_without(case: tuple[str, str]) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(Path(__file__).with_name("changed_library.py")), case[0].lower(), case[1]]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=180)


class TestRenamedNames(unittest.TestCase):
    def test_library_without_a_name_is_refused(self) -> None:
        cases = {(names.library, name) for names in list_declarations() - {_PROTOCOL} for name in names.required}
        cases -= {("SQLAlchemy", "_Session__binds")}  # The installed version lacks it.
        cases |= {("psycopg", "params_seq")}
        with ThreadPoolExecutor(2) as threads:
            for case, result in zip(cases, threads.map(use_without, cases)):
                with self.subTest(case):
                    self.assertRegex(result.stderr, "TypeError: " + describe_refusal(*case))

    def test_library_without_an_optional_name_works(self) -> None:
        for case in {(names.library, name) for names in list_declarations() for name in names.optional}:
            with self.subTest(case):
                result = use_without(case)
                self.assertEqual(result.returncode, 0, result.stderr)
