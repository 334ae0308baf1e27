"""The dialog of a maintenance and the page of an evacuation say why a host must stay on."""

import pytest
from playwright.sync_api import expect

from girginosvm.features.storage.shared_pool.redundancy import RedundancyReport
from girginosvm.features.storage.shared_pool.reports import ReportSharedPool
from tests.support.accessibility import LOOKS, check
from tests.support.sample_cluster import node_id
from tests.support.shared_pools import add_shared_pool

pytestmark = pytest.mark.web
REASONS = {
    "en": "Ceph runs on n2, and lacks redundancy: OSD_DOWN",
    "tr": "n2 üzerinde Ceph çalışıyor ve Ceph yedekliliği eksik: OSD_DOWN",
}


@pytest.fixture
def vm_count():
    return 0


def report_ceph(daemon, pool, *checks):
    found = RedundancyReport(failed_checks=checks, part="running", asked_ms=2**46)
    daemon.run(ReportSharedPool(pool=pool, node=node_id("n2"), revision=1, ceph=found), "n2")


@pytest.mark.parametrize(("width", "scheme", "locale"), LOOKS)
def test_host_of_a_degraded_ceph_stays_on_until_ceph_has_recovered(open_page, daemon, width, scheme, locale):
    pool, reason = add_shared_pool(daemon.engine), REASONS[locale[:2]]
    report_ceph(daemon, pool, "OSD_DOWN")
    page = open_page("#/nodes/n2/evacuation", width=width, scheme=scheme, locale=locale)
    page.locator(".head .btns button").click()
    expect(page.get_by_role("alertdialog").locator(".plan li")).to_have_text(reason)
    assert check(page, f"downtime-dialog-{width}-{scheme}-{locale}") == []
    page.keyboard.press("Escape")
    daemon.post("/v1/nodes/n2/maintenance")
    expect(page.locator(".verdict.attn li")).to_have_text(reason)
    assert check(page, f"downtime-{width}-{scheme}-{locale}") == []
    report_ceph(daemon, pool)
    expect(page.locator(".verdict")).to_have_text(
        "No VM is running on n2. You can switch the host off."
        if locale.startswith("en")
        else "n2 üzerinde çalışan sanal makine yok. Sunucuyu kapatabilirsiniz."
    )
