"""The help pages that the ``type`` of a problem links to (RFC 9457, 3.1.1): its meaning, and what to do next."""

from __future__ import annotations

import html
import re
from pathlib import Path

from aiohttp import web

from girginosvm.core.texts import problem_pages
from girginosvm.core.texts.problem_pages import ProblemPage
from girginosvm.http.pages.html_pages import html_response
from girginosvm.http.routes import route_not_found


def routes(directory: Path) -> list[web.RouteDef]:
    """Return the routes ``/problems`` (all codes) and ``/problems/<code>``."""

    async def show_page(request: web.Request) -> web.Response:
        page = problem_pages.load_page(request.match_info["code"], directory)
        if page is None:
            raise route_not_found(request)
        return html_response(page.title, _render_page(page))

    async def list_pages(_: web.Request) -> web.Response:
        pages = [
            page
            for code in problem_pages.list_codes(directory)
            if (page := problem_pages.load_page(code, directory)) is not None
        ]
        rows = "".join(
            f'<li><a href="/problems/{page.code}"><code>{page.code}</code></a><br>{html.escape(page.title)}</li>'
            for page in pages
        )
        return html_response("Error codes", f'<h1>Error codes</h1><ul class="codes">{rows}</ul>')

    return [web.get("/problems", list_pages), web.get("/problems/{code}", show_page)]


def _render_page(page: ProblemPage) -> str:
    """Render a page as HTML. The only markup in its text is `` `code` ``."""
    text = f'<p class="code">{page.code}</p><h1>{html.escape(page.title)}</h1>'
    for block in page.blocks:
        if isinstance(block, str):
            text += "<p>" + re.sub(r"`([^`]+)`", r"<code>\1</code>", html.escape(block)) + "</p>"
        else:
            text += f"<pre>{html.escape(chr(10).join(block))}</pre>"
    return text + '<footer><a href="/problems">All error codes</a> · <a href="/docs/">Documentation</a></footer>'
