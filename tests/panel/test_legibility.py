"""Titles, tabs and units can be read in Turkish, which has the longer texts."""

from __future__ import annotations

from typing import Any

import pytest

pytestmark = pytest.mark.web


def test_all_tabs_of_a_vm_fit_into_a_wide_window(open_page: Any) -> None:
    page = open_page("#/machines/vm-00000", locale="tr-TR")
    assert page.locator(".vm-page > .tabs").evaluate("tabs => tabs.scrollWidth - tabs.clientWidth") == 0


def test_narrow_form_shows_its_title_and_its_unit(open_page: Any) -> None:
    page = open_page("#/storage/nfs/new", width=390, locale="tr-TR")
    page.wait_for_selector("#f-reserve_percent")
    is_title_shown = page.locator("h1").bounding_box()["width"] > 1  # one pixel is left for screen readers
    assert (is_title_shown, page.locator(".unit:has(#f-reserve_percent)").all_inner_texts()) == (True, ["%"])


def test_period_has_a_number_for_each_unit(open_page: Any) -> None:
    page = open_page(locale="tr-TR", signed_in=False)
    assert page.evaluate("import('/i18n.js').then(({ period }) => period('1d2h3m4s'))") == "1 gün 2 saat 3 dk 4 sn"
