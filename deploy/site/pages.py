"""Headings and links of Markdown text."""

import re
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^ *(`{3,}).*?^ *\1", re.M | re.S)
# A list item continues with two or three spaces, so four spaces after an empty line start a code block.
INDENTED = re.compile(r"(?<=\n\n)(?: {4}.*\n?)+")
COMMENT = re.compile(r"<!--.*?-->", re.S)
CODE_SPAN = re.compile(r"(`+)(?:(?!\n\n).)+?\1", re.S)
HEADING = re.compile(r"^(#{1,6}) (.+)$", re.M)
LINK = re.compile(r"(?:\]\(|^\[[^\]^]+\]: |\b(?:src|srcset|href)=\")([^\s)\"]+)", re.M)
SCHEME = re.compile(r"[a-z][a-z0-9+.-]*:")


def blank(text, *patterns):
    """Replaces what the patterns match by spaces, so that all offsets stay the same."""
    for pattern in patterns:
        text = pattern.sub(lambda found: re.sub(r"[^\n]", " ", found[0]), text)
    return text


def links(text):
    """Returns the matches of all links without a scheme. Their group 1 is the target."""
    prose = blank(text, FENCE, INDENTED, COMMENT, CODE_SPAN)
    return [found for found in LINK.finditer(prose) if not SCHEME.match(found[1])]


def headings(text):
    """Returns the level and the offset of each heading, by the anchor that GitHub gives it."""
    seen, result = Counter(), {}
    for found in HEADING.finditer(blank(text, FENCE, COMMENT)):
        title = re.sub(r"\]\([^)]*\)", "", found[2].strip().lower())
        anchor = re.sub(r"[^\w -]", "", title).replace(" ", "-")
        result[f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor] = len(found[1]), found.start()
        seen[anchor] += 1
    return result


def section(text, anchor):
    """Returns a section with its subsections as a document, whose title is the heading of the section."""
    found = headings(text)
    level, start = found[anchor]
    end = min((offset for other, offset in found.values() if offset > start and other <= level), default=len(text))
    for offset in sorted((offset for _, offset in found.values() if start <= offset < end), reverse=True):
        text = text[:offset] + text[offset + level - 1 :]
        end -= level - 1
    return text[start:end]


def resolve(file, target):
    """Returns the file and the anchor to which a link in `file` leads."""
    path, _, anchor = target.partition("#")
    return (file.parent / path).resolve() if path else file, anchor
