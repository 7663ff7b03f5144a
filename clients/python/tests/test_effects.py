"""Runs the test vectors that all scanners for effects share."""

from __future__ import annotations

import json
import unittest
from pathlib import Path

from gavel._mysql.text import strip_text
from gavel._postgres.effects import scan_mysql, scan_postgres


class EffectTest(unittest.TestCase):
    def test_effects_match_the_vectors(self) -> None:
        path = Path(__file__).resolve().parents[2] / "testdata" / "effects.json"
        vectors = json.loads(path.read_bytes())["effects"]
        self.assertTrue(vectors)
        for vector in vectors:
            text = vector["text"]
            for product, effects in ("postgres", scan_postgres(text)), ("mysql", scan_mysql(strip_text(text, True))):
                if vector.get("only", product) == product:
                    with self.subTest(text, product=product):
                        found = sorted(" ".join(effect).strip(" *") for effect in effects.found)
                        self.assertEqual(found, vector.get("want", []))


if __name__ == "__main__":
    unittest.main()
