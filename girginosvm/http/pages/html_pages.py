"""The frame and the style of the pages that need no script: help pages of error codes, and the documentation."""

from __future__ import annotations

import base64
import hashlib
import html
from typing import Final

from aiohttp import web

# The colours are those of the panel's light and dark theme.
_STYLE: Final = """
:root { color-scheme: light dark; --ink: light-dark(#1b1a17, #f1eee8); --soft: light-dark(#4a4740, #c0bbb1);
  --page: light-dark(#f4f2ed, #100f0e); --card: light-dark(#fffefc, #171614); --sunk: light-dark(#f8f6f2, #1c1b18);
  --line: light-dark(#d5d0c6, #3f3b35); --mark: light-dark(#1f4fc4, #93b4ff) }
* { box-sizing: border-box }
html { scroll-padding-top: 1rem }
body { margin: 0; background: var(--page); color: var(--ink); font: 16px/1.6 system-ui, sans-serif }
main { max-width: 46rem; margin: clamp(0px, 4vw - 1rem, 3rem) auto; padding: 2rem clamp(1.1rem, 4vw, 2.6rem);
  background: var(--card); border: 1px solid var(--line); border-radius: 12px; overflow-wrap: break-word }
h1, h2, h3, h4 { line-height: 1.3; text-wrap: balance }
h1 { margin: .2rem 0 1rem; font-size: 1.6rem }
h2 { margin: 2.2rem 0 .6rem; font-size: 1.2rem }
h3, h4 { margin: 1.6rem 0 .4rem; font-size: 1rem }
p, ul, ol, blockquote { max-width: 44rem; margin: 0 0 1rem }
ul, ol { padding-left: 1.4rem }
li { margin: .25rem 0 }
blockquote { padding-left: 1rem; border-left: 3px solid var(--line); color: var(--soft) }
code, pre { font: .875em/1.6 ui-monospace, monospace }
code { padding: .1em .3em; background: var(--sunk); border: 1px solid var(--line); border-radius: 5px }
pre { margin: 0 0 1rem; padding: .8rem 1rem; overflow-x: auto; background: var(--sunk); border: 1px solid var(--line);
  border-radius: 8px; font-size: .8rem }
pre code { padding: 0; background: none; border: 0; font-size: 1em }
.table { margin: 0 0 1.2rem; overflow-x: auto }
table { width: 100%; border-collapse: collapse; font-size: .925rem }
th, td { padding: .45rem 1rem .45rem 0; border-bottom: 1px solid var(--line); text-align: left; vertical-align: top;
  overflow-wrap: normal }
th { color: var(--soft); font-weight: 600 }
td:nth-child(n+3):last-child { min-width: 14rem }
img { display: block; width: 100%; border: 1px solid var(--line); border-radius: 8px }
p:has(img) { max-width: none }
a { color: var(--mark) }
h1 code, h2 code, h3 code { font-size: .9em }
.code { margin: 0; color: var(--soft); font: .85rem ui-monospace, monospace }
.codes { padding: 0; list-style: none }
.codes li { margin: 0; padding: .35rem 0; border-top: 1px solid var(--line) }
header, footer { font-size: .875rem }
header { margin-bottom: 1rem }
footer { margin-top: 2rem }
nav a { display: block; padding: .25rem 0; color: var(--soft); text-decoration: none }
nav a:hover { color: var(--mark); text-decoration: underline }
nav { display: none; font-size: .875rem; line-height: 1.4 }
nav + main { max-width: 54rem }
@media (width >= 84rem) {
  nav { display: block; position: fixed; top: clamp(0px, 4vw - 1rem, 3rem); left: calc(50% + 28.5rem); width: 13rem;
    max-height: 90vh; padding-top: 2rem; overflow-y: auto } }
@media print { main { max-width: none; border: 0 } nav { display: none } }
"""
_HASH: Final = base64.b64encode(hashlib.sha256(_STYLE.encode()).digest()).decode()
# Allows this style and the node's own pictures: no scripts, frames or forms.
_CSP: Final = (
    f"default-src 'none'; style-src 'sha256-{_HASH}'; img-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)


def html_response(title: str, content: str, *, navigation: str = "") -> web.Response:
    """Return a page. ``title`` is plain text; ``content`` and ``navigation`` are HTML.

    ``navigation`` is beside the content, and not shown where there is no room for it.
    """
    text = (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>{html.escape(title)} - girginosvm</title><style>{_STYLE}</style></head>"
        f"<body>{navigation}<main>{content}</main></body></html>"
    )
    headers = {"Content-Security-Policy": _CSP, "Cache-Control": "no-cache"}
    return web.Response(text=text, content_type="text/html", headers=headers)
