""".ci/lint with the real linters, in a repository without history."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COPIED = [".ci/lint", ".ci/tools", "chaos-tests/tools.toml", "chaos-tests/requirements/ruff.txt"]
COPIED += ["chaos-tests/requirements/mypy.txt"]
UNTYPED = "def double(number):\n    return 2 * number\n"
GOOD = {
    "tests/helper.py": UNTYPED,
    "good.sh": '#!/bin/sh\necho "$1"\n',
    "go.mod": "module example\n\ngo 1.21\n",
    "good.go": "package example\n",
    "good.ts": "export const one: number = 1;\n",
}
# Each file with its text, and a part of the expected complaint.
BAD = {
    "tests/unused.py": ("import os\n", "F401"),
    "untyped.py": (UNTYPED, "no-untyped-def"),
    "python-script": (f"#!/usr/bin/env python3\n{UNTYPED}", "no-untyped-def"),
    "unquoted.sh": ("#!/bin/sh\necho $1\n", "SC2086"),
    "shell-script": ("#!/usr/bin/env bash\necho $1\n", "SC2086"),
    "format.go": ("package  example\n", "+package example"),
    "vet.go": ('package example\n\nimport "fmt"\n\nvar text = fmt.Sprintf("%d", "one")\n', "wrong type"),
    "debugger.js": ("debugger;\n", "no-debugger"),
    "unused.tsx": ("const unused: number = 1;\nexport {};\n", "no-unused-vars"),
}


class Lint(unittest.TestCase):
    def setUp(self) -> None:
        self.repository = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "--quiet", "--initial-branch=main"], cwd=self.repository, check=True)
        for name in COPIED:
            shutil.copy(ROOT / name, self.write(name, ""))
        self.write(".ci/lint-exempt.txt", ".ci/lint\n.ci/tools\n")

    def write(self, name: str, text: str) -> Path:
        file = self.repository / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def lint(self, succeeds: bool) -> str:
        done = subprocess.run([self.repository / ".ci/lint"], capture_output=True, text=True)
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_good_files_pass_and_a_bad_file_of_each_language_fails(self) -> None:
        for name, text in GOOD.items():
            self.write(name, text)
        self.lint(succeeds=True)
        for name, (text, complaint) in BAD.items():
            with self.subTest(name):
                file = self.write(name, text)
                self.assertIn(complaint, self.lint(succeeds=False))
                file.unlink()

    def test_exempt_files_need_no_linter(self) -> None:
        for name, (text, _) in BAD.items():
            self.write(name, text)
        self.write(".ci/lint-exempt.txt", "\n".join([".ci/lint", *BAD]))
        (self.repository / ".ci/tools").unlink()
        self.assertEqual(self.lint(succeeds=True).count(": 0 files"), 4)


if __name__ == "__main__":
    unittest.main()
