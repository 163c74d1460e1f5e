"""The HTML report of many services: one page with the totals first. It has no script, so it can be mailed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path
from typing import Final

from agentscaler_cli.compare.fleet import Fleet
from agentscaler_cli.subcommands.comparison import fleet_output
from agentscaler_cli.subcommands.comparison.fleet_output import Section
from agentscaler_cli.terminal.output_files import write

TITLE: Final = "Savings with Agentscaler"
_STYLE: Final = """
body{font:14px/1.4 system-ui,sans-serif;max-width:1080px;margin:24px auto;padding:0 16px;color:#222;background:#fff}
h1{font-size:24px;margin:0}h2{font-size:16px;margin:20px 0 4px}p{margin:4px 0}.note{color:#555}
.totals{display:flex;flex-wrap:wrap;gap:16px;margin-top:16px}.totals h2{margin:0}
.totals div{flex:1 1 280px;padding:12px 16px;border:1px solid #c5d6e2;border-radius:6px;background:#f2f7fb}
.totals b{font-size:32px;color:#005a8c}.wide{overflow-x:auto;margin-bottom:12px}
table{width:100%;border-collapse:collapse;font-size:13px;font-variant-numeric:tabular-nums}
th,td{padding:2px 8px;text-align:right;white-space:nowrap;border-bottom:1px solid #ddd}
tr>:first-child,tr>:last-child{text-align:left}tr>:last-child{white-space:normal}
tr:last-child{font-weight:700}.left-out{color:#767676}.left-out>:last-child{color:#b3261e}
@page{margin:10mm}@media print{body{zoom:.68;margin:0 auto}}
"""


def write_report(file: Path, fleet: Fleet) -> None:
    """Write the page.

    Raises:
        CliError: The file cannot be written.
    """
    head = f'<meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{TITLE}</title>'
    body = "\n".join(_parts(fleet))
    write(file, f'<!doctype html>\n<html lang="en">{head}<style>{_STYLE}</style>\n{body}\n</html>\n')


def _parts(fleet: Fleet) -> Iterator[str]:
    sections = list(fleet_output.sections(fleet))
    yield f"<h1>{TITLE}</h1>"
    yield _note(fleet_output.period(fleet))
    yield f"<div class=totals>{''.join(map(_total, sections))}</div>"
    for section in sections:
        titles = "".join(f"<th>{escape(each)}</th>" for each in section.rows.titles)
        yield f"<h2>{escape(section.title)}</h2>"
        yield f"<div class=wide><table><tr>{titles}</tr>{''.join(map(_row, section.rows.cells))}</table></div>"
    yield from map(_note, fleet_output.notes(fleet))
    # The messages stay out of the page, because they can contain internal addresses.
    yield from (_note(f"Could not be read: {each.label}") for each in fleet.failures)


def _total(section: Section) -> str:
    headline = f"<p><b>{escape(section.headline)}</b></p>"
    summary = escape(section.summary).replace(" %", "&nbsp;%")
    return f"<div><h2>{escape(section.title)} (pod-hours)</h2>{headline}<p>{summary}</p></div>"


def _row(cells: Sequence[str]) -> str:
    style = " class=left-out" if fleet_output.is_left_out(cells[-1]) else ""
    return f"<tr{style}>{''.join(f'<td>{escape(each)}</td>' for each in cells)}</tr>"


def _note(words: str) -> str:
    return f"<p class=note>{escape(words)}</p>"
