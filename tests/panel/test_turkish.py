"""Messages of the server are shown in Turkish; those that the page does not know stay English and are marked so."""

from __future__ import annotations

import re
from typing import Any

import msgspec
import pytest
from playwright.sync_api import expect

from girginosvm.core.texts.messages import MESSAGES, Message
from tests.support.fake_daemon_rows import event_row, operation_row

pytestmark = pytest.mark.web


@pytest.fixture
def replace_rows(daemon: Any) -> Any:
    """``replace_rows(kind, rows)`` replaces all rows of a kind until the test ends."""
    previous = dict(daemon.fake.rows)
    yield lambda kind, rows: daemon.fake.rows.update({kind: {row["id"]: row for row in rows}})
    daemon.fake.rows.update(previous)


def operation_at_step(number: int, text: str, message: Message | None) -> dict[str, Any]:
    return {**operation_row(number, "running"), "step": text, "step_said": msgspec.to_builtins(message)}


def all_messages(kind: str) -> list[Message]:
    """All messages whose code begins so, with values that are the same in each language."""
    return [
        Message(code, {name: f"x{name}" for name in re.findall(r"\{(\w+)\}", text)})
        for code, text in MESSAGES.items()
        if code.startswith(f"{kind}.")
    ]


def test_operation_steps_are_turkish(open_page: Any, replace_rows: Any) -> None:
    messages = all_messages("step")
    replace_rows("operations", (operation_at_step(n, item.text, item) for n, item in enumerate(messages)))
    page = open_page("#/operations", locale="tr-TR")
    page.set_viewport_size({"width": 1440, "height": 3000})  # a list draws only the rows that can be seen
    expect(page.locator("tr[data-id]")).to_have_count(len(messages))
    page.locator(".drawer summary").click()
    text = page.inner_text("body")
    assert "xbridge köprüsü bekleniyor" in text
    assert [item.text for item in messages if item.text in text] == []
    assert page.locator("[lang=en]").count() == 0


def test_unknown_operation_step_is_shown_in_english(open_page: Any, replace_rows: Any) -> None:
    newer = Message("step.of-a-newer-release", {"name": "x"})
    replace_rows(
        "operations",
        [operation_at_step(1, "a step of last year", None), operation_at_step(2, "a step of next year", newer)],
    )
    page = open_page("#/operations", locale="tr-TR")
    expect(page.locator("td [lang=en]")).to_have_text(["a step of next year", "a step of last year"])


def test_feature_level_and_vm_state_reasons_are_turkish(open_page: Any) -> None:
    page = open_page("#/cluster", locale="tr-TR")
    expect(page.locator(".facts")).to_contain_text(
        "özellik düzeyi 2 için beklenenler: n3 (0.1.0 sürümü 1 düzeyini destekliyor)"
    )
    assert "waits for" not in page.inner_text("main")
    page = open_page("#/machines/vm-00009", locale="tr-TR")
    expect(page.locator(".status-note")).to_contain_text("Sanal makine kapalı. Neden: konuk kapandı.")
    assert "shutdown" not in page.inner_text("#detail")


@pytest.mark.parametrize("third", [0, 1, 2])  # the page shows 200 events at first
def test_events_are_turkish(open_page: Any, replace_rows: Any, third: int) -> None:
    messages = all_messages("event")[third::3]
    replace_rows("events", (event_row(n, item) for n, item in enumerate(messages)))
    page = open_page("#/events", locale="tr-TR")
    page.set_viewport_size({"width": 1440, "height": 60 * len(messages)})  # the table builds only visible rows
    expect(page.locator("tr[data-id]")).to_have_count(len(messages))
    text = page.inner_text("main")
    assert [item.text for item in messages if item.text in text] == []
    assert page.locator("main [lang=en]").count() == 0


def test_values_inside_events_are_turkish(open_page: Any, replace_rows: Any) -> None:
    messages = [
        Message("event.vm.running", {"name": "web01", "reason": "booted"}),
        Message("event.user.created", {"email": "ada", "role": "viewer"}),
        Message("event.vm.stray.unknown", {"domain": "web01", "node": "n1", "power": "running"}),
    ]
    replace_rows("events", (event_row(n, item) for n, item in enumerate(messages)))
    for address in ("#/overview", "#/machines/vm-00000/history"):
        page = open_page(address, locale="tr-TR")
        for text in (
            "artık çalışıyor (başlatıldı)",
            "izleyici rolüyle",
            "n1 düğümünde kümeye ait olmayan web01 sanal makinesi bulundu (çalışıyor)",
        ):
            expect(page.locator("main")).to_contain_text(text)


def test_error_inside_event_is_turkish(open_page: Any, replace_rows: Any) -> None:
    cause = Message("the image was deleted")
    replace_rows("events", [event_row(1, Message("event.vm.problem", {"name": "web01", "why": [cause]}))])
    page = open_page("#/events", locale="tr-TR")
    expect(page.locator("tr[data-id]")).to_contain_text("imaj silindi")


def test_acceleration_reason_and_field_errors_are_turkish(open_page: Any) -> None:
    page = open_page("#/nodes/n1", locale="tr-TR")
    expect(page.locator("main")).to_contain_text("KVM çalışıyor: test sanal makinesi 212 ms sürdü.")
    page = open_page("#/machines/new", locale="tr-TR")
    page.fill("[name=name]", "web01")
    page.fill("[name=vcpu]", "600")
    page.keyboard.press("Enter")
    expect(page.locator("#e-vcpu")).to_have_text("en çok 512 olmalı, 600 değil")


def test_problem_begins_with_turkish_title(open_page: Any) -> None:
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
    expect(page.locator("#e-name")).to_contain_text("Projede bu adda bir sanal makine var: project default")
    page = open_page("#/operations")
    expect(page.locator("td .bad")).to_have_text(full.partition(": ")[2])
