"""An administrator switches e-mail on and announces maintenance, and a tenant resets a password, in a browser."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.panel.test_real_daemon import sign_in_first_time
from tests.support.accessibility import check
from tests.support.alert_receivers import MailServer
from tests.support.customer_mail import links_in
from tests.support.node_processes import create_qcow2
from tests.support.portal import PortalNode, run_portal
from tests.support.portal_pages import (
    MARKUP,
    PHONE,
    Visits,
    add_customer,
    call,
    email_of,
    faults_of,
    portal_visits,
    send_form,
    set_password,
    visit,
)
from tests.support.tenant_users import NEW_PASSWORD

pytestmark = pytest.mark.web


def submit(page: Page, button: str, **fields: str) -> None:
    for name, value in fields.items():
        page.fill(f"dialog [name={name}]", value)
    page.locator("dialog").get_by_role("button", name=button, exact=True).click()
    expect(page.locator("dialog")).to_have_count(0)


def use_panel(page: Page, node: PortalNode, customer: str) -> list[str]:
    sign_in_first_time(page, node.root)
    base, main = page.url.partition("#")[0], page.locator("main")
    page.goto(f"{base}#/customers/mail")
    main.get_by_role("button", name="Change…").click()
    page.check("dialog [name=enabled]")
    faults = check(page, "mail-settings")
    submit(page, "Save", sender="cloud@example.net")
    main.get_by_role("button", name="Send test…").click()
    submit(page, "Send", to="me@example.net")

    page.goto(f"{base}#/customers/maintenance")
    main.get_by_role("button", name="Announce…").click()
    page.fill("dialog [name=vms]", "web")
    faults += check(page, "maintenance-announce")
    submit(page, "Announce", text="A reboot.")
    main.get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Change…").click()
    submit(page, "Save", text_tr=f"Yeniden başlatma {MARKUP}")
    faults += check(page, "maintenance")

    page.goto(f"{base}#/customers/{customer}")
    main.get_by_role("button", name=f"Change… {email_of(customer)}").click()
    page.select_option("dialog [name=language]", "tr")
    submit(page, "Save")
    expect(main).to_contain_text("Turkish")

    page.goto(f"{base}#/customers/mail")
    expect(main).to_contain_text("550 5.1.1 no such mailbox", timeout=30_000)
    faults += check(page, "mail")
    page.set_viewport_size({"width": 390, "height": 844})
    page.emulate_media(color_scheme="dark")
    page.evaluate("localStorage.setItem('girginosvm.language', 'tr')")
    page.reload()
    expect(main).to_contain_text("Gönderilemedi")
    faults += check(page, "mail-390")
    page.goto(f"{base}#/customers/maintenance")
    expect(main).to_contain_text("Planlandı")
    return faults + check(page, "maintenance-390")


def use_portal(visits: Visits, node: PortalNode, server: MailServer, customer: str) -> list[str]:
    page = visits.open(look=PHONE)
    page.get_by_role("button", name="Parolanızı mı unuttunuz?").click()
    expect(page.locator("h1")).to_have_text("Parolanızı mı unuttunuz?")
    faults = faults_of(page, "reset")
    send_form(page, email=email_of(customer))
    expect(page.get_by_role("status")).to_contain_text("30 dakika")
    node.wait_until(lambda: links_in(server.mails[-1]), "the link")
    page.goto(links_in(server.mails[-1])[0])
    expect(page.locator("[name=new]")).to_be_visible()
    for field in page.locator("[type=password]").all():
        field.fill(NEW_PASSWORD)
    send_form(page)
    expect(page.locator(".maintenance")).to_contain_text(f"Yeniden başlatma {MARKUP}Sanal makineleriniz: web")
    faults += faults_of(page, "maintenance")
    visit(page, "account")
    page.locator(".mail-languages li button").first.click()
    page.check("dialog [value=en]")
    send_form(page)
    expect(page.locator(".mail-languages li").first).to_contain_text("İngilizce")
    page.locator(".mail-languages").scroll_into_view_if_needed()
    faults += faults_of(page, "mail")
    wide = visits.enter(customer)
    expect(wide.locator(".maintenance")).to_contain_text("A reboot.")
    return faults + faults_of(wide, "maintenance")


def test_mail_is_set_up_in_the_panel_and_used_in_the_portal(chromium: Browser, tmp_path: Path) -> None:
    (tmp_path / "node").mkdir()
    with MailServer(tmp_path) as server, run_portal(tmp_path / "node") as node, portal_visits(chromium, node) as visits:
        call(node, "POST", "/v1/alert-channels", **server.fields, name="ops", min_severity="critical")
        customer = add_customer(node)
        set_password(node, customer)
        server.refusals[f"billing@{customer}.example"] = "550 5.1.1 no such mailbox"
        node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        call(node, "POST", "/v1/vms", name="web", project=customer, image="tiny", memory_mb=64)
        faults = use_panel(visits.open("about:blank"), node, customer)
        assert faults + use_portal(visits, node, server, customer) == []
