"""The users of a customer in the panel of a real node, and what its dialogs do to their sign-in at the portal."""

from __future__ import annotations

import time

import pytest
from playwright.sync_api import expect

from girginosvm.features.access.auth.second_factor import totp
from tests.support.accessibility import LOOKS, check
from tests.support.panel_sessions import add_users, choose, panel_sessions, press, send_dialog, submit
from tests.support.portal import run_portal
from tests.support.tenant_users import EMAIL, NEW_PASSWORD, PASSWORD

pytestmark = pytest.mark.web


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_portal(tmp_path_factory.mktemp("users")) as node:
        add_users(node)
        node.call("POST", "/v1/customers", {"name": "acme", "email": "it@acme.example"})
        yield node


def post(node, path, body, cookie=""):
    """Send a request as the pages of the portal do."""
    return node.send("POST", path, body, {"X-Requested-With": "portal", "Origin": node.url, "Cookie": cookie})


def sign_in(node, password):
    return post(node, "/v1/auth/login", {"email": EMAIL, "password": password})


def use_shown_link(page, node, **fields):
    secret = page.locator("pre.secret").inner_text().rpartition("/")[2]
    press(page.locator("dialog"), "Close")
    return post(node, "/v1/auth/link", {"secret": secret, **fields})


def add_second_factor(node, session):
    cookie = session.headers["Set-Cookie"].partition(";")[0]
    secret = post(node, "/v1/auth/totp", {"password": PASSWORD}, cookie).json["secret"]
    code = totp.code_at(secret, int(time.time() * 1000) // totp.STEP_MS)
    assert post(node, "/v1/auth/totp/confirm", {"code": code}, cookie).status == 200


def test_operator_adds_changes_locks_and_removes_a_user(chromium, node):
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/customers/acme", "operator")
        user = page.locator(".entry-line", has_text=EMAIL).filter(has_not_text=f"· {EMAIL}")
        press(page, "Add user")
        send_dialog(page, email=EMAIL, password="short")
        expect(page.locator("[name=password]")).to_have_attribute("aria-invalid", "true")
        assert check(page, "customer-user-dialog") == []
        send_dialog(page, password="")
        expect(user).to_contain_text("Invited")
        assert use_shown_link(page, node, password=PASSWORD).json["role"] == "member"

        choose(user, "Change role")
        page.select_option("dialog [name=role]", "owner")
        submit(page)
        choose(user, "Create sign-in link")
        send_dialog(page)
        session = use_shown_link(page, node)
        assert session.json["role"] == "owner"
        add_second_factor(node, session)
        expect(user).to_contain_text("Owner · Second factor · Last sign-in")
        choose(user, "Reset second factor")
        submit(page)
        choose(user, "Set password")
        submit(page, password=NEW_PASSWORD)

        choose(user, "Lock")
        submit(page)
        expect(user).to_contain_text("Locked")
        assert sign_in(node, NEW_PASSWORD).json["code"] == "tenant-locked"
        narrow = open_panel("#/customers/acme", "viewer", LOOKS[1])
        expect(narrow.locator(".entry-line", has_text=EMAIL).filter(has_not_text=f"· {EMAIL}")).to_contain_text(
            "Kilitli"
        )
        expect(narrow.locator(".entry-line button")).to_have_count(0)
        assert check(page, "customer-users-1440") + check(narrow, "customer-users-390") == []
        choose(user, "Unlock")
        submit(page)
        assert sign_in(node, NEW_PASSWORD).status == 200

        choose(user, "Create invitation link")
        send_dialog(page)
        assert use_shown_link(page, node, password=PASSWORD).status == 200
        choose(user, "Remove")
        submit(page)
        expect(user).to_have_count(0)
        assert sign_in(node, PASSWORD).json["code"] == "sign-in-failed"
