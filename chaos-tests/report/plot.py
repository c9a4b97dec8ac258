"""Plot of the soak and of the simulated year: a grid of small line charts in SVG, each with an axis from zero."""

import math
from html import escape

COLUMNS = 4
# Size of a cell of the grid, and place and size of the chart in it.
CELL_WIDTH, CELL_HEIGHT = 300, 140
LEFT, TOP, WIDTH, HEIGHT = 50, 24, 240, 90
HEADING_HEIGHT = 34
# One for each replica; people with colour blindness can tell them apart.
COLOURS = ["#0072b2", "#d55e00", "#009e73"]


def round_up(value):
    """Returns a round number that is greater than the value."""
    unit = 10 ** math.floor(math.log10(value or 1))
    return next(step * unit for step in (1.2, 1.5, 2, 3, 4, 5, 6, 8, 10, 12) if step * unit > value)


def short(value):
    for limit, suffix in ((1e6, "M"), (1e3, "k")):
        if value >= limit:
            return f"{value / limit:g}{suffix}"
    return f"{value:g}"


def chart(name, lines, end):
    top = round_up(max((value for line in lines for value in line), default=0))
    yield f'<text y="-8" font-weight="bold">{escape(name)}</text>'
    yield f'<path d="M0 0V{HEIGHT}H{WIDTH}" fill="none" stroke="#999"/>'
    yield f'<g text-anchor="end"><text x="-4" y="9">{short(top)}</text><text x="-4" y="{HEIGHT}">0</text>'
    yield f'<text x="{WIDTH}" y="{HEIGHT + 14}">{end}</text></g>'
    for line, colour in zip(lines, COLOURS):
        place = lambda index, value: f"{(index + 1) * WIDTH / len(line):.0f},{HEIGHT * (1 - value / top):.0f}"
        points = " ".join(place(*point) for point in enumerate(line))
        yield f'<polyline fill="none" stroke="{colour}" points="{points}"/>'


def draw(soak, year):
    """Returns the SVG text. Either of the figures can be None."""
    groups = []
    if soak:
        charts = [(series["name"], series["lines"]) for series in soak["series"]]
        groups.append(("Real processes; one line per replica", f"{soak['seconds'] / 60:g} min", charts))
    if year:
        charts = [(name, [line]) for name, line in year["series"].items()]
        groups.append(("State machine on an injected clock", f"{year['days']} days", charts))
    parts, y = [], 0
    for heading, end, charts in groups:
        parts.append(f'<text x="10" y="{y + 24}" font-size="17">{heading}</text>')
        y += HEADING_HEIGHT
        for index, (name, lines) in enumerate(charts):
            row, column = divmod(index, COLUMNS)
            parts.append(f'<g transform="translate({column * CELL_WIDTH + LEFT} {y + row * CELL_HEIGHT + TOP})">')
            parts += [*chart(name, lines, end), "</g>"]
        y += math.ceil(len(charts) / COLUMNS) * CELL_HEIGHT
    size = f'viewBox="0 0 {COLUMNS * CELL_WIDTH} {y}"'
    start = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#222">'
    return "\n".join([start, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>\n"])
