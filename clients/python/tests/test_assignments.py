"""Runs the test vectors that all scanners for settings share."""

from __future__ import annotations

import enum
import json
import unittest
from pathlib import Path

from gavel._postgres.assignments import find_assignments


class Name(str, enum.Enum):
    TENANT = "app.tenant"


class AssignmentTest(unittest.TestCase):
    def test_assignments_match_the_vectors(self) -> None:
        path = Path(__file__).resolve().parents[2] / "testdata" / "settings.json"
        vectors = [vector for vector in json.loads(path.read_bytes())["settings"] if vector.get("style") != "qmark"]
        self.assertTrue(vectors)
        for vector in vectors:
            with self.subTest(vector["text"]):
                text = vector["text"].replace("…", vector.get("fill", "") * vector.get("times", 0))
                found = find_assignments(text, [vector.get("parameters")])
                self.assertEqual(list(map(list, found)), vector.get("want", []))

    def test_each_execution_of_a_batch_counts(self) -> None:
        found = find_assignments("SELECT set_config(%s, '1', %s)", [(Name.TENANT, True), ("app.staff", False)])
        self.assertEqual(found, [("local", "app.tenant"), ("session", "app.staff")])


if __name__ == "__main__":
    unittest.main()
