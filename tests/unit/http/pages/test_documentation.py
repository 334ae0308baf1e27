"""The documentation as pages of a node. ``tests/architecture/test_documentation.py`` checks its contents."""

import re
import subprocess
from pathlib import Path

from girginosvm.core.system.package_data import DOCS
from girginosvm.http.pages.documentation import render_page
from tests.support.node_processes import REPO
from tests.support.old_release import RELEASES
from tests.support.sample_server import SampleServer


def render(text: str, file: str = "cluster.md", pages: tuple[str, ...] = ()) -> str:
    return render_page(text, Path(file), dict.fromkeys(pages, Path())).content


async def test_pages_need_no_sign_in_and_allow_no_script(server: SampleServer):
    docs = server.directory / "docs"
    (docs / "adr").mkdir(parents=True)
    (docs / "README.md").write_text("# Start\n\n[Join](cluster.md#join)\n")
    (docs / "cluster.md").write_text("# Cluster\n\n## Join\n\n<script>alert(1)</script>\n")
    (docs / "adr" / "README.md").write_text("# Decisions\n")
    (server.directory / "secret.md").write_text("canary")
    await server.stop()
    await server.start()

    for path in ("/docs", "/docs/"):
        status, text, headers = await server.request("GET", path, token="")
        assert (status, headers["Content-Type"]) == (200, "text/html; charset=utf-8")
        assert b'<a href="/docs/cluster#join">Join</a>' in text
    assert headers["Content-Security-Policy"].startswith("default-src 'none'; style-src 'sha256-")
    _, text, _ = await server.request("GET", "/docs/cluster", token="")
    assert b"<title>Cluster - girginosvm</title>" in text
    assert b'<h2 id="join">Join</h2>' in text
    assert b"&lt;script&gt;" in text
    assert (await server.request("GET", "/docs/adr/", token=""))[0] == 200
    for other in ("missing", "../secret", "..%2fsecret", "cluster.md", "%00"):
        status, body, _ = await server.request("GET", f"/docs/{other}", token="")
        assert (status, body["code"]) == (404, "route-missing")


async def test_pictures_of_pages_are_served_and_no_other_files(server: SampleServer):
    docs = server.directory / "docs"
    (docs / "images").mkdir(parents=True)
    (docs / "images.md").write_text("# Images\n\n![A <list>](images/list.png)\n")
    (docs / "images" / "list.png").write_bytes(b"\x89PNG")
    (docs / "images" / "notes.txt").write_text("canary")
    (docs / "other.png").write_text("canary")
    await server.stop()
    await server.start()

    _, text, headers = await server.request("GET", "/docs/images", token="")
    assert b'<a href="/docs/images/list.png"><img src="/docs/images/list.png" alt="A &lt;list&gt;"></a>' in text
    assert "; img-src 'self';" in headers["Content-Security-Policy"]
    status, picture, headers = await server.request("GET", "/docs/images/list.png", token="")
    assert (status, headers["Content-Type"], picture) == (200, "image/png", b"\x89PNG")
    assert (await server.request("GET", "/docs/images/", token=""))[0] == 200
    for other in ("missing.png", "notes.txt", "..%2fother.png"):
        status, body, _ = await server.request("GET", f"/docs/images/{other}", token="")
        assert (status, body["code"]) == (404, "route-missing")


def released_addresses() -> list[str]:
    """The addresses of the pages and pictures of all earlier releases."""
    commands = (["git", "ls-tree", "-r", "--name-only", release.commit, "docs"] for release in RELEASES.values())
    files = {file for command in commands for file in subprocess.check_output(command, cwd=REPO, text=True).split()}
    return sorted("/" + file.removesuffix(".md").removesuffix("README") for file in files)


async def test_each_address_of_an_earlier_release_leads_to_its_page_or_section(server: SampleServer):
    (server.directory / "docs").symlink_to(DOCS)
    await server.stop()
    await server.start()
    addresses = released_addresses()
    assert "/docs/dhcp" in addresses

    broken = []
    for address in addresses:
        async with server.client.get(server.url + address) as response:
            content, anchor = await response.read(), response.real_url.fragment
            assert [step.status for step in response.history] in ([], [302]), address
            if response.status != 200 or (anchor and f'id="{anchor}"'.encode() not in content):
                broken.append(address)
    assert broken == []


def test_picture_is_found_from_a_page_in_a_folder():
    assert 'src="/docs/images/a.png"' in render("![a](../images/a.png)", "development/panel.md")


def test_links_lead_to_pages_or_become_text():
    pages = ("", "join", "adr", "adr/0001-a")
    assert 'href="/docs/join#token"' in render("[a](join.md#token)", pages=pages)
    assert 'href="/docs/adr"' in render("[a](adr/README.md)", pages=pages)
    assert 'href="/docs/join"' in render("[a](../join.md)", "adr/0001-a.md", pages)
    assert 'href="/docs/adr/0001-a"' in render("[a](0001-a.md)", "adr/README.md", pages)
    for kept in ("https://example.org/a", "#join", "/problems", "mailto:a@example.org"):
        assert f'<a href="{kept}">a</a>' in render(f"[a]({kept})", pages=pages)
    for dead in ("../CHANGELOG.md", "missing.md", "../girginosvm/core/", "join"):
        assert render(f"see [the `file`]({dead}) or", pages=pages) == "<p>see the <code>file</code> or</p>\n"
    assert "<a" not in render("[a](javascript:alert)", pages=pages)


def test_anchors_are_those_of_github():
    page = render_page("# A\n\n## If `x_y` fails: what now?\n\n## Again\n\n### Again\n", Path("a.md"), {})
    assert re.findall(r'id="([^"]+)"', page.content) == ["a", "if-x_y-fails-what-now", "again", "again-1"]
    assert page.sections == (("if-x_y-fails-what-now", "If x_y fails: what now?"), ("again", "Again"))
