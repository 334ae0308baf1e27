"""The section "Watchdog" of a VM: its probe, its hold and its screenshot."""

from __future__ import annotations

from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.ha.guest_probe.commands import ReportGuestProbe, ResetHungGuest
from girginosvm.hypervisor.guest_probe.png import as_png
from tests.panel.test_replicas import ON_N1
from tests.support.sample_cluster import node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


def test_probe_is_set_and_a_hung_guest_shows_its_hold_and_its_screen(
    open_page: Any, daemon: Any, sent: SentRequests
) -> None:
    page = open_page(f"#/machines/{ON_N1}/protection")
    section, dialog = page.locator(".guest-probe"), page.get_by_role("alertdialog")
    section.get_by_role("button", name="Set probe…").click()
    dialog.get_by_role("combobox").select_option("tcp")
    dialog.get_by_role("spinbutton").fill("70000")
    dialog.get_by_role("button", name="Set probe").click()
    expect(dialog).to_contain_text("Enter a port from 1 to 65535.")
    dialog.get_by_role("spinbutton").fill("443")
    dialog.get_by_role("checkbox").check()
    dialog.get_by_role("button", name="Set probe").click()
    expect(dialog).to_have_count(0)
    assert sent.last() == ("POST", f"/v1/vms/{ON_N1}/ha/priority", {"probe": "tcp:443", "watchdog": True})

    probe = {"vm": ON_N1, "node": node_id("n1"), "probe": "tcp:443"}
    daemon.run(ReportGuestProbe(**probe, state="storage-wait"))
    expect(section).to_contain_text("It may be waiting for its storage, so it is not reset.")
    for count in (1, 2, 3):
        daemon.report(ON_N1, reboots=count - 1)
        generation = daemon.generation(ON_N1)
        assert daemon.run(ResetHungGuest(**probe, generation=generation, seen_at_ms=daemon.engine.now_ms))["accepted"]
    daemon.report(ON_N1, reboots=3)
    daemon.run(ReportGuestProbe(**probe, state="hung"))
    expect(section).to_contain_text("resets are on hold")
    section.get_by_role("button", name="End hold…").click()
    dialog.get_by_role("button", name="End hold").click()
    expect(dialog).to_have_count(0)
    assert sent.last()[1].endswith("/ha/unflap")

    screenshot = daemon.config.path("screenshots", f"{ON_N1}.{generation}.png")
    screenshot.parent.mkdir()
    screenshot.write_bytes(as_png(b"P6\n720 400\n255\n" + b"\x00\x00\xaa" * 720 * 400))
    section.get_by_role("button", name="Show screenshot").click()
    expect(page.locator("img.screenshot")).to_have_js_property("naturalWidth", 720)
