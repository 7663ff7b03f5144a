"""Runs the test vectors that all SQL scanners share, and scans long texts."""

from __future__ import annotations

import json
import tracemalloc
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from gavel._mysql import branch_sql
from gavel._mysql.text import SESSION_MODE, find_effect, split_text
from gavel._postgres.opening import read_lead

T = TypeVar("T")


class LeadTest(unittest.TestCase):
    def test_leads_match_the_vectors(self) -> None:
        vectors = json.loads((Path(__file__).resolve().parents[2] / "testdata" / "leads.json").read_bytes())["leads"]
        self.assertTrue(vectors)
        for vector in vectors:
            with self.subTest(vector["text"]):
                lead = read_lead(vector["text"].replace("…", vector.get("fill", "") * vector.get("times", 0)))
                self.assertEqual(
                    [lead.has_query, lead.locks, lead.assigns_number, lead.sets_mode],
                    [vector.get(name, False) for name in ("hasQuery", "locks", "assignsNumber", "setsMode")],
                )

    def test_mysql_statements_match_the_vectors(self) -> None:
        file = Path(__file__).resolve().parents[2] / "testdata" / "mysql_statements.json"
        vectors = json.loads(file.read_bytes())["statements"]
        self.assertTrue(vectors)
        for vector in vectors:
            for server in [vector["only"]] if "only" in vector else ["mariadb", "mysql"]:
                with self.subTest(vector["text"], server=server):
                    statements = split_text(vector["text"], server == "mariadb")
                    self.assertEqual(find_effect(statements), getattr(branch_sql, vector["effect"]))


class LongTextTest(unittest.TestCase):
    def scan(self, scanner: Callable[[str], T], template: str, fill: str) -> T:
        text = template.replace("…", fill * (100_000 // len(fill)))
        tracemalloc.start()
        try:
            result = scanner(text)
            self.assertLess(tracemalloc.get_traced_memory()[1], 5 * len(text))
        finally:
            tracemalloc.stop()
        return result

    def test_postgres_scanner_needs_little_memory(self) -> None:
        for template, fill in (
            ("E'…'", "x\\'''"), ("'…'", "a;''"), ('"…"', 'a;""'), ("$a$…$a$", "$b;'"), ("/*…*/", "/*;'*/"),
            ("--…\n", "';"), ("…", "a$"),
        ):  # fmt: skip
            with self.subTest(template):
                self.assertTrue(self.scan(read_lead, f"SET a.b = {template}; LOCK t", fill).locks)

    def test_mysql_scanner_needs_little_memory(self) -> None:
        for template, fill in (
            ("'…'", r"{\"k\": \"a; b\\\"}"), ('"…"', r"\";"), ("'…'", "a;''"), ("`…`", "a;'"), ("/*…*/", "*;'"),
            ("-- …\n", "';"), ("#…\n", "';"),
        ):  # fmt: skip
            with self.subTest(template):
                first, second = self.scan(split_text, f"DO {template}; COMMIT", fill)
                self.assertEqual([first[:2], second], ["DO", "COMMIT"])

    def test_mysql_pattern_does_not_rescan_white_space(self) -> None:
        """A quadratic pattern would need hours."""
        self.assertIsNone(SESSION_MODE.match("SET" + " " * 2_000_000 + "a = 1"))
        self.assertEqual(find_effect(["SET" + " " * 2_000_000 + "a = 1"]), branch_sql.KEEPS)


if __name__ == "__main__":
    unittest.main()
