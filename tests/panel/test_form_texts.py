"""Texts of dialogs and forms that depend on what the user has chosen: equivalent commands, and the network's note."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.web


def test_command_of_deletion_has_purge_if_disks_are_deleted(open_page: Any) -> None:
    page = open_page("#/machines/vm-00037")
    page.get_by_role("button", name="More for crm-00037").click()
    page.get_by_role("menuitem", name="Delete…").click()
    command = page.locator("dialog[open] pre").first
    expect(command).to_have_text("girginosvm vm delete crm-00037 --force")
    page.get_by_label("Also delete its disks").check()
    expect(command).to_have_text("girginosvm vm delete crm-00037 --purge --force")


def test_command_of_shutdown_has_force_if_power_off_is_chosen(open_page: Any) -> None:
    page = open_page("#/machines/vm-00037")
    page.get_by_role("button", name="Shut down…").click()
    command = page.locator("dialog[open] pre").first
    expect(command).to_have_text("girginosvm vm stop crm-00037 --graceful")
    page.get_by_label("Power off if it is still running").check()
    expect(command).to_have_text("girginosvm vm stop crm-00037 --graceful --force --force-after 60")


def test_change_of_own_password_shows_request_and_no_command(open_page: Any) -> None:
    page = open_page("#/settings")
    page.get_by_role("button", name="Change password…").click()
    expect(page.locator("dialog[open] pre")).to_have_text([re.compile("^POST /v1/auth/password")])


def test_network_without_subnet_shows_no_count_of_free_addresses(open_page: Any, daemon: Any) -> None:
    daemon.post("/v1/networks", name="lan", bridge="br-lan")
    free = daemon.send("GET", "/v1/networks/default")["free"]
    page = open_page("#/machines/new")
    page.select_option("#f-network", "default")
    expect(page.locator("#s-network")).to_contain_text(f"{free:,} free addresses in 10.0.0.0/16")
    page.select_option("#f-network", "lan")
    expect(page.locator("#s-network")).to_contain_text("This network assigns no addresses")
