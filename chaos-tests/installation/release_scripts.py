"""The release scripts, in a small repository whose steps take no time."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = {
    "bin/runner": """case $3 in
        '') printf '%s\\tcurl\\n' "failover::a leader's [disk] dies" failover::second guides::README $NEW_SCENARIO ;;
        "$FAILING") exit 1 ;;
        "$SKIPPED") echo 'test result: ok. 0 passed; 0 failed; 1 ignored' ;;
        *) echo 'test result: ok. 1 passed; 0 failed; 0 ignored' ;;
    esac""",
    "bin/make": 'case $1 in dist*) out=${2#DIST=}${1#dist}; mkdir -p "$out"; echo "$COMPILER" | cat - src/main.rs >"$out/hydrascale";; *) $MEANWHILE; [ "$*" != "$FAILING" ]; esac',
    ".ci/scenario-runner": "echo runner",
    ".ci/tools": "",
    ".ci/report": "",
}
FILES = {
    "Cargo.toml": '[workspace.package]\nversion = "1.2.3"\n',
    "deploy/helm/hydrascale/Chart.yaml": "version: 1.2.3\nappVersion: 1.2.3\n",
    ".github/CHANGELOG.md": "## 1.2.3 (not released yet)\nNews\n",
    "chaos-tests/fuzz/corpus/derp.base64": "",
    "chaos-tests/fuzz/corpus/stun.base64": "",
    "src/console/guides.txt": "",
    "src/main.rs": "first",
}


class Release(unittest.TestCase):
    def setUp(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.repository, self.cache = home / "repository", home / "cache"
        self.repository.mkdir()
        self.shell("git init --quiet")
        scripts = [f".ci/{name}" for name in ["release-check", "release-notes", "code-commit", "version"]]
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

    def check(self, variables="", succeeds=True, step=""):
        """Returns the steps that the release check runs."""
        output = self.shell(f"SIMULATION_TIERS='log cluster' {variables} .ci/release-check {step}", succeeds)
        return [line.removeprefix("==> ") for line in output.splitlines() if line.startswith("==> ")]

    def test_another_machine_continues_only_with_the_same_executable(self):
        self.check("FAILING=failover::second", succeeds=False)
        shutil.rmtree(self.cache)
        self.assertEqual(self.check(), ["dist", "failover::a leader's [disk] dies", "failover::second"])
        shutil.rmtree(self.cache)
        steps = self.check("COMPILER=other")
        self.assertIn("soak", steps)
        self.assertNotIn("fuzz/stun", steps)

    def test_another_machine_repeats_no_finished_simulation_tier(self):
        self.check("FAILING='simulate TIER=cluster'", succeeds=False)
        shutil.rmtree(self.cache)
        self.assertEqual(self.check(), ["simulate/cluster", "dist"])

    def test_the_full_name_of_a_step_selects_no_other_step(self):
        self.assertEqual(self.check("NEW_SCENARIO=failover::yearly", succeeds=False, step="year"), ["year"])
        self.assertEqual(self.check(succeeds=False, step="dist"), ["dist"])
        self.assertEqual(self.check(succeeds=False, step="fuzz/"), ["fuzz/derp", "fuzz/stun"])

    def test_a_parallel_run_records_neither_failed_nor_skipped_scenarios(self):
        self.check("JOBS=2 FAILING=failover::second SKIPPED=guides::README", succeeds=False)
        self.assertEqual(self.check(), ["failover::second", "guides::README"])

    def test_a_step_keeps_the_hash_of_a_build_that_finished_while_it_ran(self):
        self.check("MEANWHILE='.ci/release-check dist'", succeeds=False, step="year")
        self.assertIn("SHA-256 of dist:", self.shell("cat .github/RELEASE_CHECK.md"))

    def test_a_fix_repeats_the_named_steps_and_records_the_others_as_carried_over(self):
        self.check()
        before = self.shell(".ci/code-commit")
        self.commit({"src/main.rs": "fixed"})
        self.assertEqual(self.check(succeeds=False), [])
        self.assertEqual(self.check("REPEAT='soak|typo'", succeeds=False), [])
        self.assertEqual(self.check("REPEAT='soak|guides::'"), ["dist", "dist-arm64", "guides::README", "soak"])
        self.assertEqual(self.check(), [])
        repeated, carried = self.shell("cat .github/RELEASE_CHECK.md").split(f"## Carried over from {before}")
        self.assertIn("soak", repeated)
        self.assertIn("failover::(2)", carried)

    def test_the_summary_covers_neither_new_scenarios_nor_changed_guides(self):
        self.check()
        self.assertEqual(self.check("NEW_SCENARIO=failover::third"), ["failover::third"])
        self.commit({"README.md": "changed"})
        self.assertIn("guides::README", self.check())

    def test_only_a_tag_needs_a_date_in_the_changelog(self):
        self.assertEqual(self.shell(".ci/release-notes ''"), "News\n")
        self.assertIn("no heading", self.shell(".ci/release-notes v1.2.3", succeeds=False))
        self.commit({".github/CHANGELOG.md": "## 1.2.3 (2027-01-31)\nNews\n"})
        self.assertEqual(self.shell(".ci/release-notes v1.2.3"), "News\n")
        self.assertIn("another version", self.shell(".ci/release-notes v1.2.4", succeeds=False))


if __name__ == "__main__":
    unittest.main()
