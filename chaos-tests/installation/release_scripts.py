"""The release scripts, in a small repository whose steps take no time."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = {
    "bin/make": """case $1 in
        dist) mkdir -p "${2#DIST=}"; echo built >"${2#DIST=}/hydrascale" ;;
        *) echo "$1 $(cat "$HYDRASCALE_BIN")" >>"$HYDRASCALE_TEST_CACHE/calls"; [ "$1" != "$FAILING" ] ;;
    esac""",
}
INPUTS = "HYDRASCALE_CONFORMANCE_DIR=. HYDRASCALE_SEEDS_DIR=."
FILES = {
    "Cargo.toml": '[workspace.package]\nversion = "1.2.3"\n',
    "deploy/helm/hydrascale/Chart.yaml": "version: 1.2.3\nappVersion: 1.2.3\n",
    ".github/CHANGELOG.md": "## 1.2.3 (not released yet)\nNews\n",
}


class Release(unittest.TestCase):
    def setUp(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.repository, self.cache = home / "repository", home / "cache"
        self.repository.mkdir()
        self.shell("git init --quiet")
        scripts = [f".ci/{name}" for name in ["release-check", "release-notes", "version"]]
        programs = {name: f"#!/bin/sh\n{text}\n" for name, text in PROGRAMS.items()}
        self.commit(FILES | programs | {name: (ROOT / name).read_text() for name in scripts})

    def shell(self, line, succeeds=True):
        environment = {"PATH": f"{self.repository}/bin:{os.environ['PATH']}", "HYDRASCALE_TEST_CACHE": str(self.cache)}
        done = subprocess.run(line, shell=True, cwd=self.repository, env=environment, capture_output=True, text=True)
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def commit(self, files):
        for name, text in files.items():
            file = self.repository / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o755)
        self.shell("git add . && git -c user.name=test -c user.email=test@example.com commit --quiet --message change")

    def calls(self):
        return (self.cache / "calls").read_text().splitlines()

    def test_every_call_runs_all_steps_on_the_file_that_it_has_built(self):
        output = self.shell(f"{INPUTS} FAILING=test-upgrade .ci/release-check", succeeds=False)
        self.assertRegex(output, r"(?s)test-upgrade +\d+  FAILED.*chaos-long +\d+  passed.*total +\d+  FAILED")
        first = self.calls()
        self.assertEqual({call.split()[1] for call in first}, {"built"})
        self.assertRegex(self.shell(f"{INPUTS} .ci/release-check"), r"total +\d+  passed")
        self.assertEqual(self.calls(), first + first)

    def test_the_check_needs_its_inputs_and_a_clean_checkout(self):
        self.assertIn("HYDRASCALE_CONFORMANCE_DIR", self.shell(".ci/release-check", succeeds=False))
        self.assertIn("commit your changes", self.shell(f"touch new; {INPUTS} .ci/release-check", succeeds=False))

    def test_only_a_tag_needs_a_date_in_the_changelog(self):
        self.assertEqual(self.shell(".ci/release-notes ''"), "News\n")
        self.assertIn("no heading", self.shell(".ci/release-notes v1.2.3", succeeds=False))
        self.commit({".github/CHANGELOG.md": "## 1.2.3 (2027-01-31)\nNews\n"})
        self.assertEqual(self.shell(".ci/release-notes v1.2.3"), "News\n")
        self.assertIn("another version", self.shell(".ci/release-notes v1.2.4", succeeds=False))


if __name__ == "__main__":
    unittest.main()
