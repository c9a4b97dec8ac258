"""Builds the documentation as a site, and checks its links: build.py MDBOOK EXECUTABLE DIR

SUMMARY.md lists the pages. An entry is a Markdown file of the repository, one section of such a file (FILE#ANCHOR), or
a page that reference.py generates. Every other file that a page links to is added, so that the site is complete
without the repository. REPOSITORY_URL, if set, becomes a link in the header.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import reference
from links import site_problems
from pages import ROOT, links, resolve, section

DIR = Path(__file__).resolve().parent
SUMMARY = DIR / "SUMMARY.md"
IMAGES = {".svg", ".png", ".jpg", ".webp"}
# Directory of the pages that SUMMARY.md does not list. book.toml excludes it from the search.
LINKED = "design"


class Book:
    """Source directory for mdBook."""

    def __init__(self, directory, generated):
        self.directory = directory
        self.generated = {DIR / name: text for name, text in generated.items()}
        # Path in the book of each file, by its path in the repository.
        self.paths = {}
        # Pages that are not yet written, as their file, their section and their path in the book.
        self.queue = []
        # Entries of the summary for the pages in LINKED.
        self.linked = []

    def add_listed(self, target):
        """Adds an entry of SUMMARY.md, and returns its path in the book."""
        file, anchor = resolve(SUMMARY, target)
        path = f"{anchor}.md" if anchor else page_name(file)
        if any(path == other for _, _, other in self.queue):
            sys.exit(f"two entries of SUMMARY.md would both become {path}: rename the file or heading of {target}")
        if not anchor:
            self.paths[file] = path
        self.queue.append((file, anchor, path))
        return path

    def add_linked(self, file):
        """Adds a file that SUMMARY.md does not list, and returns its path in the book."""
        name = file.relative_to(ROOT).as_posix()
        if file.suffix == ".md":
            if file.is_relative_to(ROOT / "deploy/docs"):
                sys.exit(f"{name} is not listed in deploy/site/SUMMARY.md")
            path = f"{LINKED}/{page_name(file)}"
            self.queue.append((file, "", path))
            self.linked.append(f"  - [{name.removesuffix('/DESIGN.md')}]({path})\n")
        else:
            # Browsers display .txt, and would download the other text files. Some hosts hide directories with a dot.
            path = f"files/{name.removeprefix('.')}" + ("" if file.suffix in IMAGES else ".txt")
            self.write(path, file.read_bytes())
        self.paths[file] = path
        return path

    def link(self, source, page, target):
        """Returns the target in the book for a link of the file `source`, which becomes `page`."""
        file, anchor = resolve(source, target)
        if file not in self.paths and not (file.is_file() and file.is_relative_to(ROOT)):
            sys.exit(f"{source.relative_to(ROOT)}: {target} is not a file of the repository")
        path = self.paths.get(file) or self.add_linked(file)
        return os.path.relpath(path, os.path.dirname(page) or ".") + (f"#{anchor}" if anchor else "")

    def write(self, path, content):
        (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / path).write_bytes(content)

    def fill(self):
        summary = replace_links(SUMMARY.read_text(), self.add_listed)
        while self.queue:
            file, anchor, path = self.queue.pop(0)
            text = self.generated.get(file) or file.read_text()
            text = section(text, anchor) if anchor else text
            self.write(path, replace_links(text, lambda target: self.link(file, path, target)).encode())
        self.write("SUMMARY.md", (summary + "".join(sorted(self.linked))).encode())


def page_name(file):
    """Returns `reference-failures.md` for deploy/docs/reference/failures.md, and `benches.md` for benches/README.md."""
    if file == ROOT / ".github/SECURITY.md":
        return "security-policy.md"
    if file == ROOT / "deploy/docs/README.md":
        return "contents.md"
    parts = file.relative_to(ROOT).with_suffix("").parts
    return ("-".join(part for part in parts if part not in ("deploy", "docs", "site", ".github", "README")).lower() or "index") + ".md"


def replace_links(text, replace):
    for link in reversed(links(text)):
        text = text[: link.start(1)] + replace(link[1]) + text[link.end(1) :]
    return text


def main(mdbook, executable, output):
    # mdBook empties the directory.
    if output.exists() and any(output.iterdir()) and not (output / "toc.html").exists():
        sys.exit(f"{output} contains other files than a site: choose an empty directory")
    with tempfile.TemporaryDirectory() as work:
        work = Path(work)
        book = Book(work / "src", reference.generate(executable))
        book.fill()
        schema = subprocess.run([executable, "apply", "--schema"], env={}, check=True, stdout=subprocess.PIPE)
        book.write("tailnet.schema.json", schema.stdout)
        for name in ("book.toml", "site.css"):
            shutil.copy(DIR / name, work)
        environment = {**os.environ, "MDBOOK_LOG": "warn"}
        if url := os.environ.get("REPOSITORY_URL"):
            environment["MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL"] = url
        built = subprocess.run([mdbook, "build", "--dest-dir", output, work], env=environment, stderr=subprocess.PIPE, text=True)
    # A warning means that a page has lost text, for example a word in angle brackets.
    if built.returncode or built.stderr:
        sys.exit(f"mdBook has refused a page:\n{built.stderr}")
    if problems := "\n".join(site_problems(output)):
        sys.exit(problems)
    print(f"the site is ready: open {output / 'index.html'}")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*(Path(argument).resolve() for argument in sys.argv[1:]))
