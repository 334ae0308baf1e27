"""Messages of the server are shown in Turkish; those that the page does not know stay English and are marked so."""

from __future__ import annotations

import re
from typing import Any

import msgspec
import pytest
from playwright.sync_api import expect

from girginosvm import __version__
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.texts.messages import MESSAGES, Message
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from tests.support.sample_cluster import add_user, node_id

pytestmark = pytest.mark.web


def start_operation(daemon: Any, number: int, text: str, message: Message | None) -> None:
    """Create a VM, whose node reports this step."""
    vm = daemon.create_vm(f"shop-{number}", node="n1")["vm"]
    daemon.run(ReportVm(vm=vm, node=node_id("n1"), state="stopped", step=text, step_message=message))


def all_messages(kind: str) -> list[Message]:
    """All messages whose code begins so, with values that are the same in each language."""
    return [
        Message(code, {name: f"x{name}" for name in re.findall(r"\{(\w+)\}", text)})
        for code, text in MESSAGES.items()
        if code.startswith(f"{kind}.")
    ]


def test_operation_steps_are_turkish(open_page: Any, daemon: Any) -> None:
    messages = all_messages("step")
    for number, item in enumerate(messages):
        start_operation(daemon, number, item.text, item)
    page = open_page("#/operations", locale="tr-TR")
    page.set_viewport_size({"width": 1440, "height": 80 * len(messages)})  # a list draws only visible rows
    expect(page.locator("tr[data-id]")).to_have_count(len(messages))
    page.locator(".drawer summary").click()
    text = page.inner_text("body")
    assert "xbridge köprüsü bekleniyor" in text
    assert [item.text for item in messages if item.text in text] == []
    assert page.locator("[lang=en]").count() == 0


def test_unknown_operation_step_is_shown_in_english(open_page: Any, daemon: Any) -> None:
    start_operation(daemon, 1, "a step of last year", None)
    start_operation(daemon, 2, "a step of next year", None)

    def answer_as_newer_release(route: Any) -> None:
        answer = route.fetch().json()
        for operation in answer["items"]:
            if operation.get("step") == "a step of next year":
                operation["step_said"] = {"code": "step.of-a-newer-release", "values": {"name": "x"}}
        route.fulfill(json=answer)

    page = open_page("#/operations", locale="tr-TR")
    page.route("**/v1/operations?*", answer_as_newer_release)
    page.reload()
    expect(page.locator("td [lang=en]")).to_have_text(["a step of next year", "a step of last year"])


def test_feature_level_and_vm_state_reasons_are_turkish(open_page: Any, daemon: Any) -> None:
    daemon.upgrade("n1", "n2")
    level = REGISTRY.level
    page = open_page("#/cluster", locale="tr-TR")
    expect(page.locator(".facts")).to_contain_text(
        f"özellik düzeyi {level + 1} için beklenenler: n3 ({__version__} sürümü {level} düzeyini destekliyor)"
    )
    assert "waits for" not in page.inner_text("main")
    page = open_page("#/machines/vm-00009", locale="tr-TR")
    expect(page.locator(".status-note")).to_contain_text("Sanal makine kapalı. Neden: konuk kapandı.")
    assert "shutdown" not in page.inner_text("#detail")


@pytest.mark.parametrize("third", [0, 1, 2])  # the page shows 200 events at first
def test_events_are_turkish(open_page: Any, daemon: Any, third: int) -> None:
    """Causing every event would take all features, so the browser gets the list from the catalogue of messages."""
    messages = all_messages("event")[third::3]
    template = daemon.items("/v1/events")[0]
    events = [
        template
        | {"id": f"{n}.0", "index": n, "text": item.text, "text_said": msgspec.to_builtins(item)}
        | {"kind": ".".join(item.code.split(".")[1:3])}
        for n, item in enumerate(messages, 1)
    ]
    page = open_page("#/events", locale="tr-TR")
    page.route("**/v1/events?*", lambda route: route.fulfill(json={"items": events, "next": ""}))
    page.reload()
    page.set_viewport_size({"width": 1440, "height": 60 * len(messages)})  # the table builds only visible rows
    expect(page.locator("tr[data-id]")).to_have_count(len(messages))
    text = page.inner_text("main")
    assert [item.text for item in messages if item.text in text] == []
    assert page.locator("main [lang=en]").count() == 0


def test_values_inside_events_are_turkish(open_page: Any, daemon: Any) -> None:
    daemon.report("vm-00000", "crashed")
    daemon.report("vm-00000")
    add_user(daemon.engine, "ada", "viewer")
    domain = ObservedDomain(id="lost", name="web01", managed=True, power=PowerState.RUNNING)
    daemon.run(ReportUnmanagedVms(node=node_id("n1"), domains=(domain,)))
    page = open_page("#/overview", locale="tr-TR")
    for text in (
        "artık çalışıyor (başlatıldı)",
        "izleyici rolüyle",
        "n1 düğümünde kümeye ait olmayan web01 sanal makinesi bulundu (çalışıyor)",
    ):
        expect(page.locator("main")).to_contain_text(text)
    page.evaluate("location.hash = '#/machines/vm-00000/events'")
    expect(page.locator("#detail")).to_contain_text("artık çalışıyor (başlatıldı)")


def test_error_inside_event_is_turkish(open_page: Any, daemon: Any) -> None:
    cause = Message("the image was deleted")
    daemon.report("vm-00000", problem_code="image-missing", problem=cause.text, problem_message=cause)
    page = open_page("#/events", locale="tr-TR")
    expect(page.locator("tr[data-id]", has_text="shop-web-00000").first).to_contain_text("imaj silindi")


def test_acceleration_reason_and_field_errors_are_turkish(open_page: Any) -> None:
    page = open_page("#/nodes/n1", locale="tr-TR")
    expect(page.locator("main")).to_contain_text("KVM çalışıyor: test sanal makinesi 212 ms sürdü.")
    page = open_page("#/machines/new", locale="tr-TR")
    page.fill("[name=name]", "web01")
    page.fill("[name=vcpu]", "600")
    page.keyboard.press("Enter")
    expect(page.locator("#e-vcpu")).to_have_text("en çok 512 olmalı, 600 değil")


def test_problem_begins_with_turkish_title(open_page: Any, daemon: Any) -> None:
    daemon.fail_creation("shop-2")
    full = (
        "Depolama havuzunda yeterli boş alan yok: pool default on n1 would pass its reserve: 64 GiB asked, 41 GiB free"
    )
    page = open_page("#/operations", locale="tr-TR")
    expect(page.locator("td .bad")).to_have_text(full)
    page = open_page("#/overview", locale="tr-TR")
    expect(page.locator("main")).to_contain_text(full)
    page = open_page("#/machines/new", locale="tr-TR")
    page.fill("[name=name]", "shop-db-00001")
    page.locator("button[type=submit]").click()
    expect(page.locator("#e-name")).to_contain_text("Projede bu adda bir sanal makine var: default projesinde")
    page = open_page("#/operations")
    expect(page.locator("td .bad")).to_have_text(full.partition(": ")[2])
