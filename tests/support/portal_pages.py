"""Customers of a real node, and what their users do in the pages of the portal."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections.abc import Iterator
from typing import Any

from playwright.sync_api import Browser, BrowserContext, Locator, Page, expect

from tests.support.accessibility import LOOKS, check
from tests.support.node_processes import UnixConnection
from tests.support.portal import PortalNode
from tests.support.tenant_users import EMAIL, PASSWORD
from tests.support.vm_pair import host_of

DESKTOP, PHONE = LOOKS
MARKUP = "<img src=x onerror=alert(1)>"
Look = tuple[int, Any, str]
# Texts of the page that are the key of a missing text, or contain a value that is missing.
_BROKEN_TEXTS = r"""() => [...document.querySelectorAll("body *:not(script)")]
  .flatMap((element) => [...element.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE))
  .map((node) => node.data)
  .filter((text) => /^[a-z-]+(\.[a-z_-]+)+$|\{\w+\}|\b(undefined|null|false|NaN)\b|\[object /.test(text))"""
# A note goes after six seconds, which a test on a busy computer may miss. So an attribute keeps the texts.
_RECORD_NOTES = """new MutationObserver((changes) => {
  const { dataset } = document.documentElement;
  for (const node of changes.flatMap((change) => [...change.addedNodes]))
    if (node.className === "toast") dataset.notes = (dataset.notes ?? "") + node.textContent;
}).observe(document, { childList: true, subtree: true })"""
_numbers = itertools.count(1)


def call(node: PortalNode, method: str, path: str, /, **body: Any) -> Any:
    """Send a request as an operator, and return the answer when its operation is done."""
    answer = node.call_ok(method, path, body or None)
    if answer and method != "GET" and answer.get("operation"):
        ended = node.wait_for(f"/v1/operations/{answer['operation']}", lambda each: each["state"] != "running")
        assert ended["state"] == "done", ended
    return answer


def add_customer(node: PortalNode, role: str = "owner", **settings: Any) -> str:
    """Create a customer whose only user has no password, and return its name."""
    name = f"customer{next(_numbers)}"
    call(node, "POST", "/v1/customers", name=name, email=f"billing@{name}.example", **settings)
    call(node, "POST", f"/v1/customers/{name}/users", email=email_of(name), role=role)
    return name


def email_of(customer: str) -> str:
    """Return the address of the user that ``add_customer`` has added."""
    return EMAIL.replace("@", f"@{customer}.")


def set_password(node: PortalNode, customer: str) -> None:
    """Give ``PASSWORD`` to the user that ``add_customer`` has added."""
    call(node, "POST", f"/v1/customers/{customer}/users/{email_of(customer)}/settings", password=PASSWORD)


def sign_in_link(node: PortalNode, customer: str, **fields: str) -> str:
    """Return a link as a billing system gets it."""
    return str(call(node, "POST", f"/v1/customers/{customer}/sign-in-links", user=email_of(customer), **fields)["url"])


def _disk_of(node: PortalNode, vm: str) -> str:
    return f"{node.root}{call(node, 'GET', f'/v1/vms/{vm}')['disks'][0]['path']}"


def write_disk(node: PortalNode, vm: str, content: str) -> None:
    """Give the first disk of a VM on the fake host this content."""
    path = _disk_of(node, vm)
    with host_of(node).edit("contents") as contents:
        contents[path] = content


def read_disk(node: PortalNode, vm: str) -> str:
    """Return the content of the first disk of a VM on the fake host."""
    return str(node.host_state()["contents"].get(_disk_of(node, vm), ""))


def suspend(node: PortalNode, path: str, why: str) -> None:
    """Suspend the VM or the customer at ``path``, with a reason."""
    with contextlib.closing(UnixConnection(node.root / "run/girginosvm/agent.sock")) as connection:
        connection.request("POST", f"{path}/suspend", "{}", {"Content-Type": "application/json", "X-Why": why})
        assert connection.getresponse().status < 300


class Visits:
    """Opens the portal in browsers of their own, and collects the errors of their scripts."""

    def __init__(self, chromium: Browser, node: PortalNode | None) -> None:
        self._chromium, self._node = chromium, node
        self.contexts: list[BrowserContext] = []
        self.errors: list[str] = []

    def open(self, url: str = "", look: Look = DESKTOP) -> Page:
        """Open ``url``, or else the sign-in page."""
        width, scheme, locale = look
        context = self._chromium.new_context(
            ignore_https_errors=True,
            locale=locale,
            color_scheme=scheme,
            has_touch=width == PHONE[0],
            viewport={"width": width, "height": 844},
        )
        self.contexts.append(context)
        context.add_init_script(_RECORD_NOTES)
        page = context.new_page()
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        page.on("console", lambda message: self.errors.append(message.text) if message.type == "error" else None)
        page.goto(url or self._node.url)
        return page

    def enter(self, customer: str, address: str = "", look: Look = DESKTOP) -> Page:
        """Sign the user of a customer in with a link, and open a page."""
        page = self.open(look=look)
        expect(page.locator("[name=email]")).to_be_visible()  # a link is valid for a minute only
        page.goto(sign_in_link(self._node, customer))
        expect(page.locator(".places")).to_be_visible()
        if address:
            visit(page, address)
        return page


@contextlib.contextmanager
def portal_visits(chromium: Browser, node: PortalNode | None = None) -> Iterator[Visits]:
    """Errors of scripts, and violations of the content security policy, fail the test at the end of the block.

    Without ``node``, only whole URLs can be opened.
    """
    visits = Visits(chromium, node)
    try:
        yield visits
    finally:
        for context in visits.contexts:
            context.close()
    # Refused requests are part of the tests, and noVNC logs that a fake host has no screen.
    assert [error for error in visits.errors if not error.startswith(("Failed to load", "Failed when conn"))] == []


def visit(page: Page, address: str) -> None:
    """Open a page of the portal, and wait until it has its data."""
    page.evaluate(
        """(hash) => hash === location.hash || new Promise((done) => {
          addEventListener("hashchange", () => done(), { once: true });
          location.hash = hash;
        })""",
        f"#/{address}",
    )
    expect(page.locator(".module-loading")).to_have_count(0)


def refresh(page: Page) -> None:
    """Make the page ask for its data now, instead of within 15 seconds."""
    page.evaluate("dispatchEvent(new Event('online'))")


def line(page: Page, text: str) -> Locator:
    """Return the line of a list whose title has this text."""
    return page.locator(".rows > li").filter(has=page.locator(".row-title", has_text=text))


def send_form(page: Page, **fields: str) -> None:
    """Fill in the form of the open dialog, or else that of the page, and send it."""
    scope = page.locator("dialog, body:not(:has(dialog)) main")
    for name, value in fields.items():
        scope.locator(f"[name={name}]").fill(value)
    scope.locator("[type=submit]").click()


def confirm(page: Page, result: str, **fields: str) -> None:
    """Send the open dialog, and wait for the note with this result."""
    expect(page.locator("dialog")).to_be_visible()
    send_form(page, **fields)
    dismiss(page, result)


def dismiss(page: Page, result: str) -> None:
    """Wait for the note with this result, and remove all notes, so that none covers a button."""
    expect(page.locator("html")).to_have_attribute("data-notes", re.compile(re.escape(result)))
    page.evaluate("document.documentElement.dataset.notes = ''; document.querySelector('.toasts').replaceChildren()")


def faults_of(page: Page, name: str) -> list[str]:
    """Take a screenshot; return faults of accessibility, missing texts, and elements made of ``MARKUP``."""
    width = page.viewport_size["width"] if page.viewport_size else 0
    faults = check(page, f"portal-{name}-{width}")
    faults += [f"{name}: broken text {text!r}" for text in page.evaluate(_BROKEN_TEXTS)]
    return faults + [f"{name}: text has become markup"] * page.locator("img[src=x]").count()
