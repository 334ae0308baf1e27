"""Forms and confirmation dialogs: errors, impact lists, equivalent commands, and results."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

from girginosvm.features.storage.image.commands import ReportImage
from tests.support.file_server import file_server
from tests.support.lab.image_mirror import create_mirror
from tests.support.node_processes import create_qcow2
from tests.support.node_records import add_pool
from tests.support.sample_cluster import IMAGE, node_id
from tests.support.sent_requests import SentRequests

pytestmark = pytest.mark.web


def test_form_errors_appear_at_fields_and_keep_values(
    open_page: Any, daemon: Any, sent: SentRequests, page_errors: list[str]
) -> None:
    for node in ("n2", "n3"):
        daemon.start_api(node)
    page = open_page("#/machines/new")
    page.fill("#f-name", "not a name")
    page.fill("#f-vcpu", "900")
    assert "vm create 'not a name'" in page.locator(".equivalent pre").first.text_content()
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
    assert '"memory_mb": 2560' in page.locator(".equivalent pre").nth(1).text_content()
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("#detail h2:has-text('fresh-01')")
    assert len(sent) == len({request.headers["idempotency-key"] for request in sent}) == 2
    assert all("422" in error for error in page_errors), page_errors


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


class TestWithMirror:
    @pytest.fixture
    def node_settings(self, tmp_path: Path) -> Iterator[dict[str, str]]:
        create_mirror(tmp_path, {"debian-13": create_qcow2(tmp_path / "source.qcow2")})
        with file_server(tmp_path) as url:
            yield {"image_mirror": url}

    def test_images_of_mirror_are_offered(self, open_page: Any) -> None:
        page = open_page("#/images/new")
        page.get_by_role("radio", name="debian-13").check()
        expect(page.locator("#f-name")).to_have_value("debian-13")
        page.fill("#f-source", "/mnt/usb")
        expect(page.locator(".catalogue")).to_be_hidden()


def test_taken_name_is_reported_at_name_field(open_page: Any) -> None:
    page = open_page("#/machines/new")
    page.fill("#f-name", "crm-00021")
    page.locator(".form-foot .primary").click()
    page.wait_for_selector("#e-name:visible")
    assert "already has a VM named crm-00021" in page.locator("#e-name").inner_text()


def test_deleting_vm_requires_name_and_lists_impact(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00037")
    page.get_by_role("button", name="More for crm-00037").click()
    page.get_by_role("menuitem", name="Delete…").click()
    submit = page.get_by_role("button", name="Delete crm-00037")
    assert submit.is_disabled()
    assert "10.0.37.7" in page.locator(".impact").inner_text()
    page.get_by_label("Also delete its disks").check()
    assert "deleted" in page.locator(".impact").inner_text()
    page.get_by_label("Type crm-00037").fill("crm-0009")
    assert submit.is_disabled()
    page.get_by_label("Type crm-00037").fill("crm-00037")
    submit.click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)
    daemon.report("vm-00037", "gone")
    page.wait_for_selector("#detail", state="detached")
    page.fill(".filter-field input", "crm-00037")
    page.get_by_text("No matches").wait_for()


def test_power_buttons_name_their_action(open_page: Any, daemon: Any) -> None:
    page = open_page("#/machines/vm-00021")
    page.get_by_role("button", name="Shut down…").click()
    dialog = page.get_by_role("alertdialog")
    assert "through its guest agent or ACPI" in dialog.inner_text()
    dialog.get_by_role("button", name=re.compile("^Shut down ")).click()
    page.wait_for_selector("#detail .badge:has-text('Stopping')")
    daemon.report("vm-00021", "stopped", reason="shutdown")
    page.get_by_role("button", name="Start", exact=True).wait_for()
    page.wait_for_selector("#detail .badge:has-text('Stopped')")


@pytest.mark.parametrize("vm_count", [0])
def test_deleting_image_requires_name_and_shows_command(open_page: Any, daemon: Any) -> None:
    page = open_page(f"#/images/{IMAGE}")
    page.get_by_role("button", name="Delete…").click()
    dialog = page.get_by_role("alertdialog")
    assert "deleted" in dialog.locator(".impact").inner_text()
    dialog.locator("summary").click()
    assert "girginosvm image delete almalinux-10" in dialog.locator("pre").first.inner_text()
    submit = dialog.get_by_role("button", name="Delete almalinux-10")
    assert submit.is_disabled()
    dialog.get_by_label("Type almalinux-10").fill("almalinux-10")
    submit.click()
    expect(dialog).to_have_count(0)
    for node in daemon.hosts:
        daemon.run(ReportImage(image=IMAGE, node=node_id(node), state="gone"), node)
    page.wait_for_selector(f"tr[data-id='{IMAGE}']", state="detached")
    assert daemon.items("/v1/images") == []


def test_deleting_used_network_shows_refusal_in_dialog(open_page: Any, page_errors: list[str], daemon: Any) -> None:
    page = open_page(f"#/network/{daemon.id_of('network')}")
    page.get_by_role("button", name="Delete…").click()
    dialog = page.get_by_role("alertdialog")
    dialog.get_by_role("button", name="Delete default").click()
    expect(dialog.get_by_role("alert")).to_contain_text("cannot delete network default: these VMs use it")
    assert all("409" in error for error in page_errors)


def test_retained_disk_is_listed_and_forgotten(open_page: Any, daemon: Any) -> None:
    daemon.delete_vm("vm-00037", purge=False)
    page = open_page("#/storage")
    page.get_by_role("link", name="Retained disks").click()
    page.get_by_role("button", name="Remove from list: disk of crm-00037…").click()
    dialog = page.get_by_role("alertdialog")
    assert "kept" in dialog.locator(".impact").inner_text()
    dialog.get_by_role("button", name="Remove the disk of crm-00037").click()
    page.get_by_text("No retained disks").wait_for()
    expect(page.locator(".toast")).to_contain_text("removed from the list. The file stays on n2.")


def test_deleting_retained_disk_requires_name_and_shows_node(open_page: Any, daemon: Any) -> None:
    daemon.delete_vm("vm-00037", purge=False)
    page = open_page("#/storage/kept")
    expect(page.locator("tr[data-id]")).to_contain_text("n2")
    page.get_by_role("button", name="Delete file of crm-00037…").click()
    dialog = page.get_by_role("alertdialog")
    expect(dialog.locator(".impact")).to_contain_text("n2")
    submit = dialog.get_by_role("button", name="Delete the disk of crm-00037")
    expect(submit).to_be_disabled()
    dialog.locator("#typed-name").fill("crm-00037")
    expect(submit).to_be_enabled()


@pytest.mark.parametrize("vm_count", [0])
def test_pool_shows_largest_disk_of_each_node(open_page: Any, daemon: Any) -> None:
    for node, free_gb in (("n1", 160), ("n2", 640)):  # 5 % are the reserve
        add_pool(daemon.engine, node_id(node), free_gb=free_gb)
    page = open_page(f"#/storage/{daemon.id_of('pool')}")
    expect(page.locator("#detail")).to_contain_text("a disk of 152 GiB fits")
    expect(page.locator("#detail")).to_contain_text("a disk of 608 GiB fits")


def test_uploading_image_shows_command_line(open_page: Any, daemon: Any, tmp_path: Path) -> None:
    create_qcow2(tmp_path / "rocky.qcow2")
    page = open_page("#/images/upload")
    page.fill("#f-name", "rocky-10")
    page.set_input_files("#f-file", tmp_path / "rocky.qcow2")
    assert page.locator(".equivalent pre").first.text_content() == "girginosvm image upload rocky-10 --file rocky.qcow2"
    page.get_by_role("button", name="Upload").click()
    page.wait_for_selector("tr[data-id]:has-text('rocky-10')")
    checksum = hashlib.sha256((tmp_path / "rocky.qcow2").read_bytes()).hexdigest()
    assert daemon.send("GET", "/v1/images/rocky-10")["sha256"] == checksum


def test_api_token_is_shown_once_and_command_names_it_first(open_page: Any, daemon: Any) -> None:
    page = open_page("#/settings/tokens/new")
    page.fill("#f-name", "backup")
    assert page.locator(".equivalent pre").first.text_content() == (
        "girginosvm token create backup --role viewer --days 90"
    )
    page.locator(".form-foot .primary").click()
    token = max(page.locator("dialog .secret").first.inner_text().split(), key=len)
    whoami = page.request.get(f"{daemon.url}v1/auth/whoami", headers={"Authorization": f"Bearer {token}"})
    assert whoami.json()["name"] == "backup"
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Revoke backup…").wait_for()
    assert token not in page.content()


def test_user_ends_own_session(open_page: Any) -> None:
    other, page = open_page(), open_page("#/settings")
    end = page.get_by_role("button", name="End the session from 127.0.0.1")
    end.click()
    expect(end).to_have_count(0)
    expect(page.get_by_text("this session")).to_be_visible()
    other.reload()
    expect(other.locator("[name=password]")).to_be_visible()


def test_retention_is_visible_to_all_and_changed_by_administrator(open_page: Any, daemon: Any) -> None:
    section = open_page("#/settings").locator(".retention")
    expect(section).to_contain_text("400 days")
    section.get_by_role("button", name="Change…").click()
    page = section.page
    page.fill("[name=event_days]", "30")
    page.fill("[name=operation_days]", "0")
    command = "girginosvm event retention set --event-days 30 --operation-days 0 --yes"
    assert command in page.locator("dialog").text_content()
    page.get_by_role("button", name="Change retention").click()
    expect(section).to_contain_text("30 days")
    expect(section).to_contain_text("forever")
    assert daemon.send("GET", "/v1/retention").items() >= {"event_days": 30, "operation_days": 0}.items()
    viewer_section = open_page("#/settings", user="viewer").locator(".retention")
    expect(viewer_section).to_contain_text("30 days")
    expect(viewer_section.get_by_role("button")).to_have_count(0)


def test_password_never_appears_in_command_line_or_rest_call(open_page: Any) -> None:
    page = open_page("#/settings/users/new")
    page.fill("#f-email", "a@example.org")
    page.fill("#f-password", "not for the shell history")
    assert "girginosvm user create a@example.org" in page.locator(".equivalent pre").first.text_content()
    assert "history" not in page.locator(".equivalents").text_content()
