"""No page of a real cluster with VMs, errors and alerts has an English sentence when the panel is Turkish."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from girginosvm.core.host.disk_types import ScannedDisk, SmartValues
from girginosvm.hypervisor.fake.disks import FakeDisks
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import Node, create_qcow2
from tests.support.panel_sessions import add_users, panel_sessions
from tests.support.vm_pair import host_of, wait_for_end

pytestmark = pytest.mark.web

# Words that nearly every English sentence has, and that are neither Turkish nor a part of a name or an option.
ENGLISH = re.compile(
    r"(?<!PREEMPT )"  # the SCSI command PREEMPT AND ABORT has no other name
    r"(?<![\w./=-])(?:the|and|or|of|to|is|are|was|has|have|with|for|from|this|its|cannot|does|failed)(?![\w./=-])",
    re.I,
)
# Each text that a user can read or hear, also in closed menus and sections. Commands and output of programs stay.
TEXTS = """() => {
  const texts = [];
  for (const element of document.body.querySelectorAll(":not(script, noscript, pre, pre *, code, code *)")) {
    texts.push(...["title", "placeholder", "aria-label"].map((name) => element.getAttribute(name) ?? ""));
    texts.push(...[...element.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE).map((node) => node.data));
  }
  return texts;
}"""
# Counts the requests that have no answer yet. Streams never end.
COUNT_REQUESTS = """() => {
  const original = fetch;
  window.openRequests = 0;
  window.fetch = async (...request) => {
    window.openRequests++;
    try {
      const answer = await original(...request);
      if (answer.headers.get("Content-Type")?.includes("json")) await answer.clone().text();
      return answer;
    } finally {
      window.openRequests--;
    }
  };
}"""
# An answer may lead to further requests, so the page has to be idle for several frames.
IS_LOADED = """() => {
  const isBusy = window.openRequests > 0 || document.querySelector(".module-loading");
  window.idleFrames = isBusy || window.idleFrames > 4 ? 0 : (window.idleFrames ?? 0) + 1;
  return window.idleFrames > 4;
}"""
GO = "(address) => { location.hash = address; }"
DIALOG_BUTTONS = "[...document.querySelectorAll('main button')].filter((button) => button.textContent.endsWith('…'))"
FORMS = ("machines/new", "images/new", "network/new", "storage/new")


def create_vm(node: Node, name: str) -> Any:
    return wait_for_end(node, node.call("POST", "/v1/vms", {"name": name, "image": "tiny", "memory_mb": 64}))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """One of two nodes. "web" is replicated, "db" has a failed snapshot, and a disk and a bridge are broken."""
    with run_nodes(tmp_path_factory.mktemp("turkish")) as start:
        first, second = start("n1"), start("n2")
        first.ready().upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        add_users(first)
        for name in ("web", "db"):
            create_vm(first, name)
        join(second.ready(), first, "n2")
        first.call("PATCH", "/v1/alert-rules/disk-failed", {"delay": "0s"})
        disk = ScannedDisk(
            key="F1",
            name="sda",
            model="M1",
            serial="F1",
            media="ssd",
            size_bytes=1 << 40,
            smart=SmartValues(passed=False),
        )
        FakeDisks(host_of(first)).plug(disk)
        first.call("GET", "/v1/storage/health")
        first.call("POST", "/v1/vms/db/settings", {"notes": "x", "tags": ["a"]})
        host_of(first).fail("snapshots.create", "program-failed", "qemu-img did not finish within 60 s")
        wait_for_end(first, first.call("POST", "/v1/vms/db/snapshots", {"name": "s1"}))
        wait_for_end(first, first.call("POST", "/v1/vms/web/replicas", {}))
        host_of(first).fail("bridges.ensure", "bridge-failed", "br-lan exists, but is not a bridge", times=10_000)
        first.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "cidr": "203.0.113.0/24"})
        first.wait_for("/v1/networks", lambda reply: any(network["problem"] for network in reply["items"]))
        first.wait_for("/v1/alerts", lambda reply: reply["items"])
        yield first


@pytest.fixture(scope="module")
def page(chromium: Browser, node: Node) -> Iterator[Page]:
    with panel_sessions(chromium, node) as open_panel:
        page = open_panel("#/overview", look=(1440, "light", "tr-TR"))
        page.evaluate(COUNT_REQUESTS)
        yield page


def kind_of(address: str) -> str:
    """An address without its IDs and its filter, so that one page of each kind is opened."""
    return re.sub(r"[0-9a-f-]{36}", "ID", address.partition("?")[0])


def walk(page: Page, node: Node) -> Iterator[str]:
    """Open each kind of page that can be reached by links, and yield its address while it is open."""
    details = (
        f"#/{place}/{row['id']}"
        for place, kind in (("machines", "vms"), ("network", "networks"), ("storage", "pools"), ("images", "images"))
        for row in node.call("GET", f"/v1/{kind}")["items"]
    )
    addresses = ["#/overview", "#/nodes/n1", *details, *(f"#/{form}" for form in FORMS)]
    seen = {kind_of(address) for address in addresses}
    for address in addresses:
        page.evaluate(GO, address)
        page.wait_for_function(IS_LOADED)
        for link in page.locator("a[href^='#/']").evaluate_all("(links) => links.map((link) => link.hash)"):
            if kind_of(link) not in seen and not link.endswith(("/console", "/serial")):
                seen.add(kind_of(link))
                addresses.append(link)
        yield address


def english_in(views: dict[str, list[str]]) -> dict[str, str]:
    """Each English text, with one view that has it."""
    return {text: view for view, texts in views.items() for text in texts if ENGLISH.search(text)}


def test_pages_have_no_english_sentence(page: Page, node: Node) -> None:
    pages = {address: page.evaluate(TEXTS) for address in walk(page, node)}
    assert english_in(pages) == {}
    assert len(pages) > 40


@pytest.mark.soak
def test_dialogs_have_no_english_sentence(page: Page, node: Node) -> None:
    dialogs: dict[str, list[str]] = {}
    for address in walk(page, node):
        for label in page.evaluate(f"{DIALOG_BUTTONS}.map((button) => button.textContent)"):
            name = f"{address.split('/')[1]}: {label}"
            if name not in dialogs:
                page.evaluate(f"(label) => {DIALOG_BUTTONS}.find((b) => b.textContent === label)?.click()", label)
                page.wait_for_function(IS_LOADED)
                dialogs[name] = page.evaluate(TEXTS)
                page.evaluate("document.querySelectorAll('dialog').forEach((dialog) => dialog.close())")
    assert english_in(dialogs) == {}
    assert len(dialogs) > 40


@pytest.mark.parametrize(
    ("address", "text"),
    [
        ("#/events", "disklerinin kopyaları şu düğümlerde: n1 ve n2"),
        ("#/events", "db sanal makinesinde anlık görüntü alma işlemi başarısız oldu: qemu-img, 60 sn içinde bitmedi"),
        ("#/events", "db sanal makinesinin ayarları değiştirildi: Etiketler, Notlar"),
        ("#/operations", "qemu-img, 60 sn içinde bitmedi"),
        ("#/overview", "n1: br-lan var, ancak bir köprü değil"),
    ],
)
def test_causes_and_words_without_a_code_are_turkish(page: Page, address: str, text: str) -> None:
    page.evaluate(GO, address)
    expect(page.locator("main")).to_contain_text(text)


def test_what_a_joining_node_brings_is_turkish(page: Page) -> None:
    script = "import('/i18n.js').then((i18n) => i18n.translateValue('brings', '2 VMs, 1 image'))"
    assert page.evaluate(script) == "2 sanal makine, 1 imaj"


@pytest.mark.parametrize(
    ("english", "turkish"),
    [
        (
            "n1: bridge br0 does not exist; n2: /srv is not writable",
            "n1: br0 köprüsü yok; n2: /srv dizinine yazılamıyor",
        ),
        ("cannot read the disk /a (1): the VM is not running", "/a (1) diski okunamıyor: sanal makine çalışmıyor"),
        (
            "n1: QEMU cannot access /a; run: chmod 755 /a",
            "n1: QEMU, /a dizinine erişemiyor; şunu çalıştırın: chmod 755 /a",
        ),
        ("cannot run $&: {2}", "$& çalıştırılamıyor: {2}"),
        ("disk replacement", "disk replacement"),
    ],
)
def test_sentence_is_translated_by_its_template(page: Page, english: str, turkish: str) -> None:
    script = "(text) => import('/i18n.js').then(async (i18n) => (await i18n.loadErrorTexts(), i18n.causeText(text)))"
    assert page.evaluate(script, english) == turkish
