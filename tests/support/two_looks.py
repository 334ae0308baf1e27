"""The same page of the panel in two browsers: wide and in English, and on a phone in Turkish."""

from __future__ import annotations

import os
import re
from collections.abc import Callable

from playwright.sync_api import Page, expect

from tests.support.accessibility import LOOKS, check
from tests.support.panel_sessions import OpenPanel, press

# To look at the screenshots of the other combinations of width, colours and language: OTHER_LOOKS=1
_OTHER_LOOKS = [(390, "light", "en-US"), (1440, "dark", "tr-TR")]
_SCRIPT_VALUES = re.compile(r"false,|undefined|\[object ")


class TwoLooks:
    """An administrator works in ``page``, and ``turkish`` shows the same. Screenshots begin with ``prefix``."""

    def __init__(self, sign_in: OpenPanel, prefix: str) -> None:
        looks = _OTHER_LOOKS if os.environ.get("OTHER_LOOKS") else LOOKS
        self.page, self.turkish = (sign_in("#/storage", look=look) for look in looks)
        self._prefix = prefix

    def in_both(self, act: Callable[[Page], object]) -> Page:
        for page in (self.page, self.turkish):
            act(page)
        return self.page

    def go(self, address: str) -> Page:
        return self.in_both(lambda page: page.goto(f"{page.url.partition('#')[0]}#/{address}"))

    def look(self, name: str, english: str, turkish: str) -> None:
        """Check the accessibility of both, when they have these texts."""
        for page, text, language in ((self.page, english, "en"), (self.turkish, turkish, "tr")):
            expect(page.locator("body")).to_contain_text(text)
            expect(page.locator("main")).not_to_contain_text(_SCRIPT_VALUES)
            page.get_by_text(text).last.hover()  # scrolls there, even if the page is drawn again meanwhile
            assert check(page, f"{self._prefix}-{name}-{language}-{page.viewport_size['width']}") == []

    def press(self, english: str, turkish: str) -> None:
        press(self.page, english)
        press(self.turkish, turkish)

    def look_at_dialog(self, name: str, english: str, turkish: str) -> None:
        """Check the open dialogs, and leave only the English one open."""
        self.look(name, english, turkish)
        self.turkish.keyboard.press("Escape")
