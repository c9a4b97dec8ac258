"""Writes the report of the long commands into the directory `report` of the cache: .ci/report [COMMAND...]

COMMAND runs first. It writes its figures as NAME.json into the directory HYDRASCALE_RESULTS. They replace the earlier
figures of that name in `report/results`, also if the command fails or is interrupted, and its exit code is returned.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
from datetime import date
from pathlib import Path

import plot
import sections

ROOT = Path(__file__).resolve().parents[2]
DIR = Path(os.environ.get("HYDRASCALE_TEST_CACHE", Path.home() / ".cache/hydrascale")) / "report"
RESULTS = DIR / "results"
INTRODUCTION = """\
This report lists what the simulation, the fault runs, the soak, the attacks and the fuzzer found. In the repository,
`chaos-tests/README.md` says what each command proves, and `chaos-tests/src/DESIGN.md` defines the faults (*nemeses*) and
the checkers. A run is *green* if no checker found a violation, and *void* if too little happened in it to prove
anything. The report has only results of the newest commit that changed a source of the executable. A commit with a `+`
had uncommitted changes."""


def current_commit():
    return subprocess.check_output([ROOT / ".ci/code-commit"], text=True).strip()


def record(command):
    """Runs a command, stores the figures that it writes, and returns its exit code."""
    commit = current_commit()
    with tempfile.TemporaryDirectory() as directory:
        child = subprocess.Popen(command, env={**os.environ, "HYDRASCALE_RESULTS": directory, "HYDRASCALE_COMMIT": commit})
        # The terminal sends Ctrl-C to the command as well.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, lambda *_: child.terminate())
        code = child.wait()
        for file in Path(directory).glob("*.json"):
            result = {"commit": commit, "date": str(date.today()), "figures": json.loads(file.read_text())}
            (RESULTS / file.name).write_text(json.dumps(result) + "\n")
    return code if code >= 0 else 128 - code


def generate():
    commit = current_commit()
    stored = {file.stem: json.loads(file.read_text()) for file in sorted(RESULTS.glob("*.json"))}
    results = {name: result for name, result in stored.items() if result["commit"] == commit}
    figures = {name: result["figures"] for name, result in results.items()}
    origins = [(name, result["commit"], result["date"]) for name, result in results.items()]
    parts = ["# Results of fault runs", INTRODUCTION, sections.table(["result", "commit", "date"], origins)]
    for title, (prefixes, write) in sections.ALL.items():
        own = {name: step_figures for name, step_figures in figures.items() if name.startswith(prefixes)}
        parts += [f"## {title}", *(write(own) if own else ["Not run."])]
    (DIR / "REPORT.md").write_text("\n\n".join(parts) + "\n")
    if "soak" in figures or "year" in figures:
        (DIR / "soak.svg").write_text(plot.draw(figures.get("soak"), figures.get("year")))
    print(f"the report is {DIR / 'REPORT.md'}")


if __name__ == "__main__":
    RESULTS.mkdir(parents=True, exist_ok=True)
    exit_code = record(sys.argv[1:]) if sys.argv[1:] else 0
    generate()
    sys.exit(exit_code)
