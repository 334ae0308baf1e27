"""From an empty cluster to a VM with its ssh command, by what the panel shows and nothing else."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.support.accessibility import LOOKS, check
from tests.support.clicks import Clicks
from tests.support.distribution_servers import distribution_servers
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions, press, submit
from tests.support.ports import free_port
from tests.support.self_service import SSH_KEY

pytestmark = pytest.mark.web

MAX_CLICKS = 8


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path, GIRGINOSVM_ADDRESS="127.0.0.1", GIRGINOSVM_RAFT_PORT=str(free_port())) as node:
        add_users(node.ready())
        yield node


@pytest.fixture
def open_panel(chromium, node):
    with panel_sessions(chromium, node) as sign_in:
        yield sign_in


def test_empty_cluster_leads_to_a_running_vm_with_its_ssh_command(open_panel, node, tmp_path):
    page = open_panel("")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    clicks, main = Clicks(page), page.get_by_role("main")
    with distribution_servers(tmp_path / "internet") as servers:
        servers.connect(node.root)
        clicks.press("Download image", main)
        clicks.click(page.get_by_role("radio", name="Debian 13"))
        violations = check(page, "first-vm-images")
        clicks.press("Download debian-13")
        expect(main).to_contain_text("Checksum verified")
    clicks.press("Create VM", main)
    expect(main).to_contain_text("you cannot log in")
    expect(main).to_contain_text("NAT: you reach the VM through its node")
    clicks.type(page.get_by_label("Name", exact=True), "first")
    clicks.type(page.get_by_label("SSH keys"), SSH_KEY)
    expect(main).to_contain_text("For the user debian")
    violations += check(page, "first-vm-form")
    clicks.press("Create first")
    expect(main.locator(".badge", has_text="Running")).to_be_visible()
    clicks.press("Copy ssh")

    address = node.call("GET", "/v1/vms/first")["addresses"][0]
    assert page.evaluate("navigator.clipboard.readText()") == f"ssh -J root@127.0.0.1 debian@{address}"
    assert len(clicks) <= MAX_CLICKS, clicks.done
    violations += check(page, "first-vm-page")

    phone = open_panel("#/machines/first", look=LOOKS[1])
    expect(phone.locator(".ssh-line")).to_contain_text(f"debian@{address}")
    phone.locator(".ssh-line").scroll_into_view_if_needed()
    violations += check(phone, "first-vm-page-narrow")
    phone.evaluate("location.hash = '#/machines/new'")
    phone.locator(".used-keys .chip").click()
    expect(phone.locator("#f-ssh_keys")).to_have_value(SSH_KEY)
    assert violations + check(phone, "first-vm-form-narrow") == []


def test_without_internet_the_form_shows_the_other_ways_and_keys_are_each_user_s_own(open_panel):
    page = open_panel("#/images/new", look=(390, "light", "en-US"))
    page.get_by_role("radio", name="Rocky Linux 10").check()
    press(page, "Download rocky-10")
    error = page.get_by_role("alert").first
    expect(error).to_contain_text(re.compile("cannot reach dl.rockylinux.org.*choose Upload image or Add from URL"))
    expect(error).not_to_contain_text("--")
    violations = check(page, "first-vm-offline")
    page.get_by_role("link", name="Upload image").click()
    expect(page.locator("h1")).to_have_text("Upload image")

    page.evaluate("location.hash = '#/settings/ssh-keys'")
    press(page, "Save a key")
    submit(page, public_key=SSH_KEY, name="<b>desk")
    press(page, "Rename")
    submit(page, name="<b>laptop")
    expect(page.locator(".loaded-list li")).to_contain_text("<b>laptop")
    violations += check(page, "first-vm-keys")

    operator = open_panel("#/settings/ssh-keys", "operator", (1440, "dark", "tr-TR"))
    expect(operator.locator(".loaded-list")).to_contain_text("Henüz anahtar kaydetmediniz")
    operator.evaluate("location.hash = '#/images/new'")
    expect(operator.locator(".catalogue")).to_contain_text("bir yönetici indirebilir")
    violations += check(operator, "first-vm-operator")

    press(page.locator(".loaded-list"), "Delete")
    submit(page)
    expect(page.locator(".loaded-list")).to_contain_text("You have saved no key yet")
    assert violations == []


def test_keys_that_an_earlier_release_kept_in_the_browser_are_offered_until_they_are_saved(open_panel, node):
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    page = open_panel("#/overview", look=(390, "light", "en-US"))
    name = "girginosvm.ssh-keys." + page.evaluate("import('./http.js').then((http) => http.currentUser().name)")
    page.evaluate("([name, key]) => localStorage.setItem(name, key)", [name, SSH_KEY])
    page.evaluate("location.hash = '#/machines/new'")
    page.get_by_text("kept 1 key in this browser").scroll_into_view_if_needed()
    assert check(page, "first-vm-remembered-keys") == []
    press(page, "Save them in my account")
    expect(page.locator(".used-keys .chip")).to_have_text(["ada@desk"])
    expect(page.get_by_text("key in this browser")).to_have_count(0)
    assert page.evaluate("(name) => localStorage.getItem(name)", name) == ""
