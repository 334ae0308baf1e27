"""Users of each role in the panel of a real node, and what they do with its buttons and dialogs."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.accessibility import LOOKS
from tests.support.browser_contexts import new_context
from tests.support.node_processes import Node

PASSWORD = "correct horse battery"
MARKUP = "<img src=x>"
OpenPanel = Callable[..., Page]


def add_users(node: Node) -> None:
    """Add ROLE@example.org for each role."""
    for role in ("admin", "operator", "viewer"):
        user = {"email": f"{role}@example.org", "password": PASSWORD, "role": role, "must_change": False}
        node.call("POST", "/v1/users", user)


@contextmanager
def panel_sessions(chromium: Browser, node: Node, *, preloads: bool = False) -> Iterator[OpenPanel]:
    """``open_panel(address, role, look)`` signs in and opens a page. Errors and forbidden requests fail the test."""
    contexts, errors = [], []

    def sign_in(address: str, role: str = "admin", look: tuple[int, Any, str] = LOOKS[0]) -> Page:
        width, scheme, locale = look
        context = new_context(
            chromium,
            preloads=preloads,
            ignore_https_errors=True,
            locale=locale,
            color_scheme=scheme,
            viewport={"width": width, "height": 900},
        )
        contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("response", lambda answer: errors.append(answer.url) if answer.status == 403 else None)
        page.goto(f"https://127.0.0.1:{node.port}/{address}")
        page.fill("[name=username]", f"{role}@example.org")
        page.fill("[name=password]", PASSWORD)
        page.keyboard.press("Enter")
        page.wait_for_selector(".app")
        return page

    try:
        yield sign_in
    finally:
        for context in contexts:
            context.close()
    assert errors == []


def press(scope: Page | Locator, name: str) -> None:
    scope.get_by_role("button", name=name).click()


def choose(line: Locator, item: str) -> None:
    press(line, "More for")
    line.get_by_role("menuitem", name=item).click()


def unfold(page: Page) -> None:
    """Open "More options" in the dialog."""
    page.locator("dialog .form > details > summary").click()


def send_dialog(page: Page, **fields: str) -> None:
    """Fill in the open dialog and send it. ``typed`` is the name that it asks for. A folded field is unfolded."""
    for name, value in fields.items():
        field = page.locator("#typed-name" if name == "typed" else f"dialog [name={name}]").first
        if field.evaluate("field => Boolean(field.closest('.form > details:not([open])'))"):
            unfold(page)
        field.fill(value)
    page.click("dialog [type=submit]")


def submit(page: Page, **fields: str) -> None:
    """The same, and wait until the dialog has closed."""
    send_dialog(page, **fields)
    expect(page.locator("dialog")).to_have_count(0)


def expect_toast(page: Page, text: str) -> None:
    expect(page.locator(".toasts")).to_contain_text(text)
