#!/usr/bin/env python3
"""Tests that tests/sim/plant inserts mutants correctly and reports patterns that do not match."""

import pathlib
import subprocess
import sys
import tempfile
import unittest

PLANT = pathlib.Path(__file__).resolve().with_name("plant")
SOURCE = """int half(int all) {
    // more than half
    return all / 2 +
        1;
}
int twice = 2;
int again = 2;
"""
HALF = """half_is_enough (attached): half of them will do
  - return all / 2 + 1;
  + return all / 2 + (MUTANT ? 0 : 1);
"""


class Plant(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.top = pathlib.Path(directory.name)
        (self.top / "src/consensus/core").mkdir(parents=True)
        (self.top / "src/consensus/core/a.cc").write_text(SOURCE)

    def plant(self, text: str, *more: str) -> str:
        """Runs plant and returns its error output."""
        (self.top / "R1.txt").write_text(text)
        command = [sys.executable, PLANT, self.top, "R1.txt", "src/consensus/core/a.cc", *more]
        done = subprocess.run(command, cwd=self.top, capture_output=True, text=True)
        self.assertEqual(done.returncode != 0, bool(done.stderr), done.stderr)
        return done.stderr

    def copy(self) -> list[str]:
        return (self.top / "src/consensus/core/a.planted.cc").read_text().splitlines()

    def test_inserts_minimal_edit_and_preserves_line_numbers(self) -> None:
        self.assertEqual(self.plant(HALF), "")
        copy = self.copy()
        self.assertEqual(copy[0], f'#line 1 "{self.top}/src/consensus/core/a.cc"')
        self.assertEqual(copy[4].split(), "(ASSENT_MUTANT(half_is_enough) ? 0 : 1) ;".split())
        self.assertEqual(copy[1:4] + copy[5:], SOURCE.splitlines()[:3] + SOURCE.splitlines()[4:])
        self.assertIn(
            '{"half_is_enough", "R1", "half of them will do", "attached"},',
            (self.top / "tests/sim/mutants.planted.cc").read_text(),
        )

    def test_statements_may_share_a_position(self) -> None:
        early = "%s: %s\n  - return all\n  + if (MUTANT) return %s;\n  + return all\n"
        self.assertEqual(self.plant(HALF + early % ("a", "a", 1) + early % ("b", "b", 2)), "")
        line = " ".join(self.copy()[3].split())
        expected = "if (ASSENT_MUTANT(a)) return 1; if (ASSENT_MUTANT(b)) return 2;"
        self.assertEqual(line, expected + " return all / 2 +")

    def test_reports_missing_old_text(self) -> None:
        errors = self.plant(HALF.replace("/ 2 + 1", "/ 3 + 1"))
        self.assertIn("R1.txt:2: half_is_enough: the old text was not found", errors)
        self.assertFalse((self.top / "src/consensus/core/a.planted.cc").exists())

    def test_reports_ambiguous_old_text(self) -> None:
        errors = self.plant("two: words\n  - = 2;\n  + = MUTANT ? 1 : 2;\n")
        self.assertIn(
            "R1.txt:2: two: the old text occurs 2 times in src/consensus/core/a.cc", errors
        )

    def test_reports_overlapping_edits(self) -> None:
        other = "other: words\n  - / 2 + 1;\n  + / 2 + (MUTANT ? 2 : 1);\n"
        errors = self.plant(HALF + other)
        self.assertIn("R1.txt:5: other: overlaps the edit of half_is_enough", errors)

    def test_reports_unconditional_edit(self) -> None:
        self.assertIn("must use MUTANT", self.plant(HALF.replace("MUTANT", "true")))

    def test_finds_old_text_in_any_source_file(self) -> None:
        moved = SOURCE.replace("half", "quarter").replace("/ 2", "/ 4")
        (self.top / "src/consensus/core/b.cc").write_text(moved)
        self.assertEqual(self.plant(HALF.replace("/ 2", "/ 4"), "src/consensus/core/b.cc"), "")
        copy = (self.top / "src/consensus/core/b.planted.cc").read_text()
        self.assertIn("ASSENT_MUTANT(half_is_enough)", copy)
        self.assertNotIn("ASSENT_MUTANT", "\n".join(self.copy()))

    def test_reports_old_text_in_two_source_files(self) -> None:
        (self.top / "src/consensus/core/b.cc").write_text(SOURCE)
        self.assertIn(
            "2 times in src/consensus/core/a.cc, src/consensus/core/b.cc",
            self.plant(HALF, "src/consensus/core/b.cc"),
        )


if __name__ == "__main__":
    unittest.main()
