"""Writes a benchmark's page for Benchmarks/Results. `record.py` adds the commit, date, machine and command."""

import argparse
import re
import textwrap
from collections.abc import Iterable, Sequence

from .report import table

PAGE_COLUMNS = 120


def show_table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    """Prints an aligned table, and returns it as Markdown."""
    table(columns, rows)
    head, *body = (f"| {' | '.join(map(str, line))} |" for line in [columns, *rows])
    return "\n".join([head, "|---|" + "---:|" * (len(columns) - 1), *body])


def formatted(block: str) -> str:
    """Wraps a paragraph, or each item of a list. Headings, images, tables and code keep their lines."""
    block = block.strip()
    if block.startswith(("#", "![", "|", "```")):
        return block
    items, indent = (re.split(r"\n *(?=- )", block), "  ") if block.startswith("- ") else ([block], "")
    wrapper = textwrap.TextWrapper(
        PAGE_COLUMNS, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return "\n".join(wrapper.fill(" ".join(item.split())) for item in items)


def write_page(options: argparse.Namespace, title: str, blocks: Iterable[str]) -> None:
    """Writes the title and the blocks that are not empty to `--markdown`, if that is set."""
    if options.markdown:
        text = "\n\n".join([f"# {title}", *(formatted(block) for block in blocks if block)])
        options.markdown.write_text(f"{text}\n", encoding="utf-8")
