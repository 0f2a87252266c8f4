"""Draws bar charts as SVG for the pages in Benchmarks/Results."""

import argparse
from collections.abc import Mapping
from html import escape

#: Values by group, and within a group by series. None may be negative.
Groups = Mapping[str, Mapping[str, float]]

#: From Okabe and Ito's palette, which colour-blind readers can tell apart.
COLOURS = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9")
#: Lengths in pixels. CHARACTER is a generous average width at the font's size.
MARGIN, ROW, GROUP_GAP, LONGEST_BAR, VALUE_WIDTH, CHARACTER = 12, 15, 8, 400, 60, 7


def text(x: float, top: float, content: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{top + ROW - 4:.0f}" text-anchor="{anchor}">{escape(content)}</text>'


def bar(x: float, top: float, width: float, colour: str) -> str:
    return f'<rect x="{x:.0f}" y="{top:.0f}" width="{width:.1f}" height="{ROW - 2}" fill="{colour}"/>'


def bar_chart(title: str, groups: Groups, digits: int = 2, reference: float | None = None) -> str:
    """Returns horizontal bars that start at zero, with a dashed line at `reference`."""
    series = dict.fromkeys(name for values in groups.values() for name in values)
    colours = dict(zip(series, COLOURS[: len(series)], strict=True))
    highest = max(reference or 0, *(value for values in groups.values() for value in values.values()))
    scale = LONGEST_BAR / (highest or 1)
    left = 2 * MARGIN + CHARACTER * max(map(len, groups))

    parts, legend_end = [text(MARGIN, MARGIN, title)], MARGIN
    y = MARGIN + ROW + GROUP_GAP
    for name, colour in colours.items():
        parts += [bar(legend_end, y, ROW - 2, colour), text(legend_end + ROW + 2, y, name)]
        legend_end += 2 * ROW + CHARACTER * len(name)
    top = y = y + 2 * ROW
    for label, values in groups.items():
        parts.append(text(left - MARGIN, y + ROW * (len(values) - 1) / 2, label, "end"))
        for name, value in values.items():
            # A value's label goes to the right of the reference line, so that the line never crosses it.
            end = left + max(value, reference or 0) * scale
            parts += [bar(left, y, value * scale, colours[name]), text(end + 4, y, f"{value:,.{digits}f}")]
            y += ROW
        y += GROUP_GAP
    if reference is not None:
        parts.append(f'<path d="M{left + reference * scale:.1f} {top - 4}V{y}" stroke="black" stroke-dasharray="3"/>')

    width = max(left + LONGEST_BAR + VALUE_WIDTH, legend_end, 2 * MARGIN + CHARACTER * len(title))
    size = f'width="{width}" height="{y + MARGIN}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">'
    return "\n".join([head, f'<rect {size} fill="white"/>', *parts, "</svg>\n"])


def write_plot(
    options: argparse.Namespace, title: str, groups: Groups, digits: int = 2, reference: float | None = None
) -> str:
    """Writes a page's one chart next to `--markdown`, if that is set, and returns the block that shows it."""
    if not options.markdown:
        return ""
    file = options.markdown.with_suffix(".svg")
    file.write_text(bar_chart(title, groups, digits, reference), encoding="utf-8")
    return f"![{title}]({file.name})"
