"""Forms and confirmation dialogs: errors, impact lists, equivalent commands, and results."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.web


def test_form_errors_appear_at_fields_and_keep_values(open_page: Any, daemon: Any, page_errors: list[str]) -> None:
    page = open_page("#/machines/new")
    page.fill("#f-name", "not a name")
    page.fill("#f-vcpu", "900")
    assert "vm create 'not a name'" in page.locator(".equivalent pre").first.inner_text()
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("#e-name:visible")
    assert "lowercase letters" in page.locator("#e-name").inner_text()
    assert page.locator("#f-vcpu").get_attribute("aria-invalid") == "true"
    assert "2 fields are invalid" in page.locator(".form .form-error").inner_text()
    page.fill("#f-name", "fresh-01")
    expect(page.locator("#e-name")).to_be_hidden()
    page.fill("#f-vcpu", "2")
    expect(page.locator(".form .form-error")).to_be_hidden()
    page.fill("#f-memory_mb", "2.5")
    assert '"memory_mb": 2560' in page.locator(".equivalent pre").nth(1).inner_text()
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("#detail h2:has-text('fresh-01')")
    assert len(daemon.fake.idempotency_keys) == len(set(daemon.fake.idempotency_keys)) == 2
    assert all("422" in error for error in page_errors)


def test_fields_take_sizes_with_units_and_are_checked_when_left(open_page: Any) -> None:
    page = open_page("#/machines/new")
    request = page.locator(".equivalent pre").nth(1)
    page.fill("#f-memory_mb", "512M")
    expect(page.locator("#s-memory_mb")).to_contain_text("512 MiB of")
    expect(request).to_contain_text('"memory_mb": 512')
    expect(page.locator("#f-disk_gb")).to_have_value("")
    expect(page.locator("#f-disk_gb")).to_have_attribute("placeholder", "10")
    page.fill("#f-disk_gb", "1T")
    expect(request).to_contain_text('"disk_gb": 1024')
    page.fill("#f-name", "Web_01")
    expect(page.locator("#e-name")).to_be_hidden()
    page.fill("#f-vcpu", "900")
    expect(page.locator("#e-name")).to_be_visible()
    page.locator("#f-network").focus()
    expect(page.locator("#e-vcpu")).to_contain_text("512")
    page.fill("#f-name", "web-01")
    page.fill("#f-vcpu", "2")
    expect(page.locator(".err:visible")).to_have_count(0)
    expect(page.locator("[aria-invalid]")).to_have_count(0)


def test_images_of_mirror_are_offered(open_page: Any) -> None:
    page = open_page("#/images/new")
    page.get_by_role("radio", name="debian-13").check()
    expect(page.locator("#f-name")).to_have_value("debian-13")
    page.fill("#f-source", "/mnt/usb")
    expect(page.locator(".catalogue")).to_be_hidden()


def test_taken_name_is_reported_at_name_field(open_page: Any) -> None:
    page = open_page("#/machines/new")
    page.fill("#f-name", "crm-00077")
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("#e-name:visible")
    assert "has a machine named crm-00077 already" in page.locator("#e-name").inner_text()


def test_deleting_vm_requires_name_and_lists_impact(open_page: Any) -> None:
    page = open_page("#/machines/vm-00093")
    page.get_by_role("button", name="More for crm-00093").click()
    page.get_by_role("menuitem", name="Delete…").click()
    submit = page.get_by_role("button", name="Delete crm-00093")
    assert submit.is_disabled()
    assert "10.0.93.7" in page.locator(".impact").inner_text()
    page.get_by_label("Also delete its disks").check()
    assert "deleted" in page.locator(".impact").inner_text()
    page.get_by_label("Type crm-00093").fill("crm-0009")
    assert submit.is_disabled()
    page.get_by_label("Type crm-00093").fill("crm-00093")
    submit.click()
    page.wait_for_selector("#detail", state="detached")
    page.fill(".filter-field input", "crm-00093")
    page.get_by_text("No matches").wait_for()


def test_power_buttons_name_their_action(open_page: Any) -> None:
    page = open_page("#/machines/vm-00101")
    page.get_by_role("button", name="Shut down…").click()
    dialog = page.get_by_role("alertdialog")
    assert "through its guest agent or ACPI" in dialog.inner_text()
    dialog.get_by_role("button", name=re.compile("^Shut down ")).click()
    page.get_by_role("button", name="Start", exact=True).wait_for()
    page.wait_for_selector("#detail .badge:has-text('Stopped')")


def test_deleting_image_requires_name_and_shows_command(open_page: Any, daemon: Any) -> None:
    page = open_page("#/images/im-1")
    page.get_by_role("button", name="Delete…").click()
    dialog = page.get_by_role("alertdialog")
    assert "deleted" in dialog.locator(".impact").inner_text()
    dialog.locator("summary").click()
    assert "girginosvm image rm almalinux-10" in dialog.locator("pre").first.inner_text()
    submit = dialog.get_by_role("button", name="Delete almalinux-10")
    assert submit.is_disabled()
    previous = daemon.fake.rows["images"]["im-1"]
    dialog.get_by_label("Type almalinux-10").fill("almalinux-10")
    submit.click()
    page.wait_for_selector("tr[data-id='im-1']", state="detached")
    daemon.put("images", "image", previous)


def test_deleting_used_network_shows_refusal_in_dialog(open_page: Any, page_errors: list[str]) -> None:
    page = open_page("#/network/net-1")
    page.get_by_role("button", name="Delete…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.get_by_role("button", name="Delete default").click()
    dialog.get_by_role("alert").get_by_text("12 interfaces are plugged into network default").wait_for()
    assert all("409" in error for error in page_errors)


def test_retained_disk_is_listed_and_forgotten(open_page: Any, daemon: Any) -> None:
    page = open_page("#/storage")
    page.get_by_role("link", name="Retained disks").click()
    page.get_by_role("button", name="Remove the disk of old-shop from the list…").click()
    dialog = page.get_by_role("alertdialog")
    assert "kept" in dialog.locator(".impact").inner_text()
    previous = daemon.fake.rows["disks"]["disk-1"]
    dialog.get_by_role("button", name="Remove the disk of old-shop").click()
    page.get_by_text("No retained disks").wait_for()
    expect(page.locator(".toast")).to_contain_text("removed from the list. The file stays on n2.")
    daemon.put("disks", "disk_kept", previous)


def test_deleting_retained_disk_requires_name_and_shows_node(open_page: Any, daemon: Any) -> None:
    page = open_page("#/storage/kept")
    expect(page.locator("tr[data-id]")).to_contain_text("n2")
    page.get_by_role("button", name="Delete the file of old-shop…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog.locator(".impact")).to_contain_text("n2")
    submit = dialog.get_by_role("button", name="Delete the disk of old-shop")
    expect(submit).to_be_disabled()
    dialog.locator("#typed-name").fill("old-shop")
    expect(submit).to_be_enabled()


def test_pool_shows_largest_disk_of_each_node(open_page: Any) -> None:
    page = open_page("#/storage/pool-1")
    expect(page.locator("#detail")).to_contain_text("a disk of 128 GiB fits")
    expect(page.locator("#detail")).to_contain_text("a disk of 512 GiB fits")


def test_uploading_image_shows_command_line(open_page: Any, daemon: Any, tmp_path: Path) -> None:
    (tmp_path / "rocky.qcow2").write_bytes(b"QFI\xfb" + bytes(100))
    page = open_page("#/images/upload")
    page.fill("#f-name", "rocky-10")
    page.set_input_files("#f-file", tmp_path / "rocky.qcow2")
    assert page.locator(".equivalent pre").first.inner_text() == "girginosvm image upload rocky-10 --file rocky.qcow2"
    page.get_by_role("button", name="Upload").click()
    page.wait_for_selector("tr[data-id='im-new']")
    assert daemon.fake.uploads == [("rocky-10", (tmp_path / "rocky.qcow2").read_bytes())]


def test_api_token_is_shown_once_and_command_names_it_first(open_page: Any) -> None:
    page = open_page("#/settings/tokens/new")
    page.fill("#f-name", "backup")
    assert page.locator(".equivalent pre").first.inner_text() == (
        "girginosvm token create backup --role viewer --days 90"
    )
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("dialog .secret:has-text('gvm_shown_once')")
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Revoke backup…").wait_for()
    assert "gvm_shown_once" not in page.content()


def test_user_ends_own_session(open_page: Any) -> None:
    page = open_page("#/settings")
    page.get_by_role("button", name="End the session from 198.51.100.7").click()
    expect(page.get_by_text("198.51.100.7")).to_have_count(0)
    expect(page.get_by_text("this session")).to_be_visible()


def test_retention_is_visible_to_all_and_changed_by_administrator(open_page: Any, daemon: Any) -> None:
    section = open_page("#/settings").locator(".retention")
    expect(section).to_contain_text("400 days")
    section.get_by_role("button", name="Change…").click()
    page = section.page
    page.fill("[name=event_days]", "30")
    page.fill("[name=operation_days]", "0")
    assert "girginosvm retention set --event-days 30 --operation-days 0 --yes" in page.locator("dialog").text_content()
    page.get_by_role("button", name="Change retention").click()
    expect(section).to_contain_text("30 days")
    expect(section).to_contain_text("forever")
    assert daemon.fake.retention == {"event_days": 30, "operation_days": 0}
    viewer_section = open_page("#/settings", user="viewer").locator(".retention")
    expect(viewer_section).to_contain_text("30 days")
    expect(viewer_section.get_by_role("button")).to_have_count(0)


def test_password_never_appears_in_command_line_or_rest_call(open_page: Any) -> None:
    page = open_page("#/settings/users/new")
    page.fill("#f-email", "a@example.org")
    page.fill("#f-password", "not for the shell history")
    assert "girginosvm user create a@example.org" in page.locator(".equivalent pre").first.inner_text()
    assert "history" not in page.locator(".equivalents").inner_text()
