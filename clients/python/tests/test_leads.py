"""Runs the test vectors that all SQL scanners share."""

from __future__ import annotations

import json
import tracemalloc
import unittest
from pathlib import Path

from gavel._postgres.opening import read_lead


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

    def test_long_literal_needs_little_memory(self) -> None:
        text = "SET a.b = E'" + "x\\'''" * 200_000 + "'; LOCK t"
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.assertTrue(read_lead(text).locks)
        self.assertLess(tracemalloc.get_traced_memory()[1], 5 * len(text))


if __name__ == "__main__":
    unittest.main()
