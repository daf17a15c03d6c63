"""Draws the curves: one small picture for each call, all on one sheet, for light and dark pages."""

from __future__ import annotations

from itertools import groupby
from math import log10
from xml.sax.saxutils import escape

from tests.bench.growth.curves import NOTHING, Curve
from tests.bench.report import number

COLUMNS = 4
WIDTH, HEIGHT = 215, 150
"""Of one picture with its margins."""
LEFT, TOP, RIGHT, BOTTOM = 12, 44, 40, 24
STYLE = """
text{font:10px system-ui,sans-serif;fill:#555}.t{font-weight:600;fill:#111}
.g{stroke:#ddd}polyline{fill:none;stroke-width:2}.a{stroke:#0969da}
.b{stroke:#c2570c;stroke-dasharray:4 3}
.at{fill:#0969da}.bt{fill:#c2570c}
@media(prefers-color-scheme:dark){text{fill:#aaa}.t{fill:#eee}.g{stroke:#333}
.a{stroke:#58a6ff}.at{fill:#58a6ff}.b{stroke:#f0883e}.bt{fill:#f0883e}}
"""


def sheet(curves: list[Curve]) -> str:
    """Draw all curves; those of the same name share a picture."""
    names = [name for name in dict.fromkeys(curve.name for curve in curves) if name != NOTHING]
    by_name = {name: [curve for curve in curves if curve.name == name] for name in names}
    rows = -(-len(names) // COLUMNS)
    parts = []
    for place, name in enumerate(names):
        x, y = place % COLUMNS * WIDTH, place // COLUMNS * HEIGHT
        parts.append(f'<g transform="translate({x},{y})">{_picture(by_name[name])}</g>')
    size = f'viewBox="0 0 {COLUMNS * WIDTH} {rows * HEIGHT}" width="{COLUMNS * WIDTH}"'
    described = "CPU time of each call, in microseconds, against the number of objects"
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img" aria-label="{described}">'
        f"<style>{STYLE}</style>\n" + "\n".join(parts) + "\n</svg>\n"
    )


def _picture(curves: list[Curve]) -> str:
    """Draw the same call of one or two programs, both axes logarithmic."""
    sizes = curves[0].sizes
    costs = [max(cost, 0.01) for curve in curves for cost in curve.cpu_us]
    low, high = log10(min(costs)), log10(max(costs))
    middle, span = (low + high) / 2, max(high - low, 2.0)

    def x(size: float) -> float:
        share = log10(size / sizes[0]) / (log10(sizes[-1] / sizes[0]) or 1)
        return round(LEFT + share * (WIDTH - LEFT - RIGHT), 1)

    def y(cost: float) -> float:
        share = 0.5 - (log10(max(cost, 0.01)) - middle) / span
        return round(TOP + share * (HEIGHT - TOP - BOTTOM), 1)

    ground = HEIGHT - BOTTOM + 4
    drawn = [
        f'<text class="t" x="{LEFT}" y="14">{escape(curves[0].name)}</text>',
        f'<path class="g" d="M{LEFT},{ground}H{WIDTH - RIGHT}"/>',
    ]
    for size in (sizes[0], sizes[-1]):
        drawn.append(
            f'<text x="{x(size)}" y="{ground + 13}" text-anchor="middle">{_short(size)}</text>'
        )
    for place, curve in enumerate(curves):
        kind = "ab"[place]
        points = " ".join(f"{x(s)},{y(c)}" for s, c in zip(sizes, curve.cpu_us, strict=True))
        end = y(curve.cpu_us[-1])
        if place and abs(end - y(curves[0].cpu_us[-1])) < 11:
            end = y(curves[0].cpu_us[-1]) + (11 if end >= y(curves[0].cpu_us[-1]) else -11)
        drawn.append(f'<polyline class="{kind}" points="{points}"/>')
        cost = number(curve.cpu_us[-1])
        drawn.append(f'<text class="{kind}t" x="{WIDTH - RIGHT + 4}" y="{end + 3}">{cost}</text>')
        if len(curves) > 1:
            drawn.append(
                f'<text class="{kind}t" x="{LEFT + 75 * place}" y="28">{curve.program}</text>'
            )
    return "".join(drawn)


def _short(size: int) -> str:
    for unit, value in (("M", 1_000_000), ("k", 1000)):
        if size >= value:
            return f"{size / value:g}{unit}"
    return str(size)


def slowest(curves: list[Curve]) -> list[str]:
    """Give the slowest put beside each call as a table."""
    own = [curve for curve in curves if curve.slowest_put_ms]
    nothing = [took for curve in own if curve.name == NOTHING for took in curve.slowest_put_ms]
    own = [curve for curve in own if curve.name != NOTHING]
    lines = ["| Operation and sizes | Slowest concurrent put |", "| --- | --- |"]
    for sizes, group in groupby(own, lambda curve: curve.sizes):
        shown = " · ".join(f"{size:,}" for size in sizes)
        for curve in group:
            took = " · ".join(number(ms) if ms else "–" for ms in curve.slowest_put_ms)
            lines.append(f"| {curve.name}: {shown} | {took} ms |")
    if nothing:
        lines.insert(2, f"| {NOTHING} | {number(min(nothing))} … {number(max(nothing))} ms |")
    return lines
