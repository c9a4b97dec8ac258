"""Generates REPORT.md from the results of the long commands: .ci/report [COMMAND...]

COMMAND runs first. It writes its figures as NAME.json into the folder HYDRASCALE_RESULTS. They are stored in the cache
with the commit and the date, also if the command fails or is interrupted, and its exit code is returned.

A result in the cache replaces an older one in chaos-tests/report/results, which is committed. A section without
results keeps its text. The table at the top lists the marks `<!-- result: NAME | COMMIT | DATE -->` of all sections.
"""

import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from datetime import datetime, timezone
from pathlib import Path

import plot
import sections

FOLDER = Path(__file__).resolve().parent
REPORT = FOLDER.parent / "REPORT.md"
COMMITTED = FOLDER / "results"
CACHE = Path(os.environ.get("HYDRASCALE_TEST_CACHE", Path.home() / ".cache/hydrascale")) / "results"
# Reports, which do not change what is tested.
GENERATED = ["REPORT.md", "SCENARIOS.md", "soak.svg", "report/results"]
MARK = re.compile(r"<!-- result: (.+) \| (\S+) \| (\S+) -->")
INTRODUCTION = """\
This report lists what the simulation, the fault tests, the soak, the attacks and the fuzzer found. `make report`
generates it, except for the sections after *Attacks*. [DESIGN.md](DESIGN.md) defines the faults (*nemeses*), the
checkers and the verdicts. A run is *green* if no checker found a violation, and *void* if too little happened in it to
prove anything."""


def git(*words):
    """Returns the output of git, or None if it fails."""
    done = subprocess.run(["git", *words], cwd=FOLDER.parent.parent, capture_output=True)
    return done.stdout.decode(errors="replace").strip() if done.returncode == 0 else None


def current_commit():
    """Returns the commit, followed by `+` and a hash if there are uncommitted changes."""
    head = git("rev-parse", "--short=10", "HEAD") or "unknown"
    changes = git("diff", "HEAD", "--", ".", *(f":!chaos-tests/{path}" for path in GENERATED))
    return f"{head}+{hashlib.sha256(changes.encode()).hexdigest()[:8]}" if changes else head


def record(command):
    """Runs a command, stores the figures that it writes, and returns its exit code."""
    commit = current_commit()
    with tempfile.TemporaryDirectory() as folder:
        child = subprocess.Popen(command, env={**os.environ, "HYDRASCALE_RESULTS": folder, "HYDRASCALE_COMMIT": commit})
        # The terminal sends Ctrl-C to the command as well.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, lambda *_: child.terminate())
        code = child.wait()
        date = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
        CACHE.mkdir(parents=True, exist_ok=True)
        for file in Path(folder).glob("*.json"):
            result = {"commit": commit, "date": date, "figures": json.loads(file.read_text())}
            (CACHE / file.name).write_text(json.dumps(result, separators=(",", ":")) + "\n")
    return code if code >= 0 else 128 - code


def newest_results():
    """Copies newer results from the cache, and returns all results by their name."""
    results = {file.stem: json.loads(file.read_text()) for file in COMMITTED.glob("*.json")}
    for file in CACHE.glob("*.json"):
        result = json.loads(file.read_text())
        if result["date"] > results.get(file.stem, {}).get("date", ""):
            results[file.stem] = result
            COMMITTED.mkdir(exist_ok=True)
            (COMMITTED / file.name).write_text(file.read_text())
    return dict(sorted(results.items()))


def opening(text):
    def row(name, commit, date):
        behind = git("rev-list", "--count", f"{commit.split('+')[0]}..HEAD", "--")
        changed = ", with uncommitted changes" if "+" in commit else ""
        return name, commit.split("+")[0] + changed, date, int(behind) if behind else "unknown"

    head = git("rev-parse", "--short=10", "HEAD") or "unknown"
    rows = [row(*mark) for mark in MARK.findall(text)]
    table = sections.table(["result", "commit", "date", f"commits behind {head}"], rows)
    return f"# Results of fault runs\n\n{table}\n\n{INTRODUCTION}\n"


def generate():
    results = newest_results()
    old = dict(part.split("\n", 1) for part in REPORT.read_text().split("\n## ")[1:])
    text = ""
    for title, (prefixes, write) in sections.ALL.items():
        own = {name: result for name, result in results.items() if name.startswith(prefixes)}
        body = old.pop(title, None)
        if own:
            # The table of commands only repeats the results of other sections.
            marked = {} if write is sections.commands else own
            marks = "".join(f"<!-- result: {name} | {it['commit']} | {it['date'][:10]} -->\n" for name, it in marked.items())
            body = marks + "\n" + "\n\n".join(write({name: it["figures"] for name, it in own.items()})) + "\n"
        text += f"\n## {title}\n{body}" if body else ""
    text += "".join(f"\n## {title}\n{body}" for title, body in old.items())
    REPORT.write_text(opening(text) + text)
    soak, year = (results.get(name, {}).get("figures") for name in ("soak", "year"))
    if soak or year:
        (FOLDER.parent / "soak.svg").write_text(plot.draw(soak, year))


if __name__ == "__main__":
    exit_code = record(sys.argv[1:]) if sys.argv[1:] else 0
    generate()
    sys.exit(exit_code)
