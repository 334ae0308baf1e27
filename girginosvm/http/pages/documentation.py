"""Serves the documentation: ``/docs/``, ``/docs/<page>`` and its pictures. It needs no sign-in."""

from __future__ import annotations

import html
import posixpath
import re
from collections.abc import Mapping
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from aiohttp import web

from girginosvm.http.pages.html_pages import html_response
from girginosvm.http.pages.moved_pages import MOVED_PAGES
from girginosvm.http.routes import route_not_found

if TYPE_CHECKING:
    from markdown_it.token import Token

_EXTERNAL: Final = re.compile(r"[a-z][a-z0-9+.-]*:|/|#", re.I)
_PICTURE: Final = re.compile(r'<img src="(/docs/[^"]*)"[^>]*>')


class Page(NamedTuple):
    """A page as HTML, and its sections: the anchor and the text of each heading of level 2."""

    title: str
    content: str
    sections: tuple[tuple[str, str], ...]


def routes(directory: Path) -> list[web.RouteDef]:
    """Return the routes of all Markdown files below ``directory``. A page is rendered at its first request."""
    pages = find_pages(directory)
    pictures = {path.name: path for path in directory.glob("images/*.png")}

    @cache
    def load_page(name: str) -> Page:
        return render_page(pages[name].read_text(encoding="utf-8"), pages[name].relative_to(directory), pages)

    async def show_page(request: web.Request) -> web.Response:
        name = request.match_info.get("page", "").rstrip("/")
        if name not in pages:
            if name in MOVED_PAGES:
                # A browser would keep a permanent redirect after a rollback to a release that has the old address.
                return web.Response(status=302, headers={"Location": f"/docs/{MOVED_PAGES[name]}"})
            raise route_not_found(request)
        page = load_page(name)
        header = '<header><a href="/docs/">Documentation</a></header>' if name else ""
        footer = '<footer><a href="/problems">Error codes</a></footer>'
        links = "".join(f'<a href="#{anchor}">{html.escape(text)}</a>' for anchor, text in page.sections)
        navigation = f'<nav aria-label="On this page">{links}</nav>' if links else ""
        return html_response(page.title, header + page.content + footer, navigation=navigation)

    async def show_picture(request: web.Request) -> web.FileResponse:
        if (path := pictures.get(request.match_info["file"])) is None:
            raise route_not_found(request)
        return web.FileResponse(path, headers={"Content-Type": "image/png", "Cache-Control": "no-cache"})

    return [
        web.get("/docs", show_page),
        web.get("/docs/images/{file}", show_picture),
        web.get("/docs/{page:.*}", show_page),
    ]


def find_pages(directory: Path) -> dict[str, Path]:
    """Return the files by the names in their addresses. ``README.md`` is the page of its folder."""
    return {_page_name(path.relative_to(directory).as_posix()): path for path in sorted(directory.rglob("*.md"))}


def render_page(text: str, file: Path, pages: Mapping[str, Path]) -> Page:
    """Render Markdown; HTML in it is shown as text.

    ``file`` is relative to the folder of the documentation. A link to a file without a page becomes plain text.
    """
    from markdown_it import MarkdownIt  # slow to import, and most nodes never need it

    parser = MarkdownIt("js-default", {"html": False})
    tokens = parser.parse(text)
    title, sections, anchors = file.stem, [], set[str]()
    for token, inline in pairwise(tokens):
        if token.type != "heading_open":
            continue
        heading = "".join(child.content for child in inline.children or ())
        anchor = heading_anchor(heading, anchors)
        anchors.add(anchor)
        token.attrSet("id", anchor)
        if token.tag == "h1":
            title = heading
        elif token.tag == "h2":
            sections.append((anchor, heading))
    for token in tokens:
        if token.children:
            token.children = _resolve_links(token.children, file.parent.as_posix(), pages)
    content = parser.renderer.render(tokens, parser.options, {})
    content = content.replace("<table>", '<div class="table"><table>').replace("</table>", "</table></div>")
    content = _PICTURE.sub(r'<a href="\1">\g<0></a>', content)  # the page is narrower than its pictures
    return Page(title, content, tuple(sections))


def heading_anchor(heading: str, used: set[str]) -> str:
    """Return the anchor that GitHub gives a heading, after the anchors ``used`` before it on the page."""
    anchor = first = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    count = 0
    while anchor in used:
        count += 1
        anchor = f"{first}-{count}"
    return anchor


def _page_name(file: str) -> str:
    return re.sub(r"(^|/)README$", "", file.removesuffix(".md"))


def _resolve_links(tokens: list[Token], folder: str, pages: Mapping[str, Path]) -> list[Token]:
    result, is_dead = [], False
    for token in tokens:
        if token.type == "link_open":
            address = str(token.attrGet("href"))
            target, _, anchor = address.partition("#")
            name = _page_name(posixpath.normpath(posixpath.join(folder, target)))
            is_dead = not _EXTERNAL.match(address) and not (target.endswith(".md") and name in pages)
            if not _EXTERNAL.match(address):
                token.attrSet("href", f"/docs/{name}" + (f"#{anchor}" if anchor else ""))
        elif token.type == "image" and not _EXTERNAL.match(source := str(token.attrGet("src"))):
            token.attrSet("src", posixpath.normpath(posixpath.join("/docs", folder, source)))
        if not (is_dead and token.type in ("link_open", "link_close")):
            result.append(token)
    return result
