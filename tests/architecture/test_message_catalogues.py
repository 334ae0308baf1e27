"""The panel has a translation of every message that the server creates: results and advice of the doctor, quorum,
placement, steps of operations, feature level, events, and titles of problem pages."""

from __future__ import annotations

import ast
import json
import re
from pathlib import Path

import pytest

from girginosvm.core.fields import field_metadata
from girginosvm.core.guests.pauses import INTERNAL_ERROR, PANICKED
from girginosvm.core.texts import messages as core
from girginosvm.core.texts.sentence_parser import parse_sentence
from girginosvm.core.texts.stored_messages import decode_text, encode_message
from girginosvm.core.texts.stored_texts import STORED_TEXTS, as_sentence
from girginosvm.features.cluster.node.messages import MESSAGES as PLACEMENT_MESSAGES
from girginosvm.features.monitoring.diagnostics import messages as diagnostics
from girginosvm.features.registry import REGISTRY
from girginosvm.hypervisor.libvirt.states import to_power_state

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "girginosvm"
CHECK_FILES = tuple((PACKAGE / "features/monitoring/diagnostics").glob("*_checks.py"))
OWN_CATALOGUES = ("check.", "advice.", "placed.")
CATALOGUES = {
    "check.": diagnostics.MESSAGES,
    "advice.": diagnostics.ADVICE,
    "placed.": PLACEMENT_MESSAGES,
    "says.": {code: text for code, text in core.MESSAGES.items() if not code.startswith(OWN_CATALOGUES)},
}
CATALOGUE_LINE = re.compile(r'^  ("(?:[^"\\]|\\.)+"): ("(?:[^"\\]|\\.)*"),$', re.M)
# Advice that consists of commands of these programs is the same in every language.
PROGRAMS = (
    "girginosvm",
    "systemctl",
    "sysctl",
    "journalctl",
    "grep",
    "dmesg",
    "tail",
    "df",
    "ls",
    "ss",
    "virsh",
    "dnf",
    "apt",
    "dpkg-reconfigure",
    "timedatectl",
    "restorecon",
    "semanage",
)


def catalogue(name: str) -> dict[str, str]:
    text = (ROOT / f"assets/web/i18n/{name}.js").read_text(encoding="utf-8")
    return {json.loads(key): json.loads(value) for key, value in CATALOGUE_LINE.findall(text)}


ENGLISH = {prefix + code: text for prefix, messages in CATALOGUES.items() for code, text in messages.items()}


def test_every_server_message_is_translated() -> None:
    turkish = catalogue("tr_messages")
    assert turkish.keys() == ENGLISH.keys()
    for key, text in ENGLISH.items():
        assert set(re.findall(r"\{\w+\}", turkish[key])) == set(re.findall(r"\{\w+\}", text)), key


def test_untranslated_messages_are_no_sentences() -> None:
    turkish = catalogue("tr_messages")
    untranslated = {key: text for key, text in ENGLISH.items() if turkish[key] == text}
    for key, text in untranslated.items():
        if key.startswith("advice."):
            parts = re.split(r"; | \| ", text)
            assert [part for part in parts if part.split()[0] not in PROGRAMS or ", " in part] == [], key
    assert {text for key, text in untranslated.items() if not key.startswith("advice.")} <= {
        "{why}",
        "libvirt {libvirt}, QEMU {qemu}, KVM",
        "{first}; {rest}",
        "{name}",
    }


def test_failed_checks_have_advice() -> None:
    constructors = {
        path.relative_to(PACKAGE).as_posix()
        for path in PACKAGE.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "Check"
    }
    assert constructors == {"features/monitoring/diagnostics/messages.py"}
    calls = [
        node
        for path in CHECK_FILES
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "check_result"
    ]
    assert len(calls) > 50
    for call in calls:
        passed = isinstance(call.args[1], ast.Constant) and call.args[1].value == "ok"
        assert passed or len(call.args) == 4, ast.unparse(call)
        for code, texts in zip(call.args[2:], (diagnostics.MESSAGES, diagnostics.ADVICE), strict=False):
            assert not isinstance(code, ast.Constant) or code.value in texts, ast.unparse(call)
    constants = {node.value for call in calls for node in ast.walk(call) if isinstance(node, ast.Constant)}
    computed = {"center", "center.renewed", *(f"certificate.{kind}" for kind in ("ca", "server"))} | {
        code for code in diagnostics.ADVICE if code.startswith("machines.")
    }
    assert {code.removesuffix(".debian") for code in diagnostics.ADVICE} - constants - computed == set()


MESSAGE_SOURCES = (
    "features/vm/start_order/waits.py",
    "features/tenants/customer_end/commands.py",
    "features/vm/disk_change/handlers.py",
    "features/ha/failover/failover.py",
    "features/replication/liveness/service.py",
    "features/replication/lun_access/fence_commands.py",
    "features/backup/check/reports.py",
    "features/backup/copies/reports.py",
    "features/backup/copies/service.py",
    "features/backup/restore_test/handlers.py",
    "features/backup/vm_backup/reports.py",
    "features/backup/vm_backup/service.py",
    "features/transfer/vm_import/copying.py",
    "features/transfer/vm_import/guest/access.py",
    "features/backup/vm_restore/handlers.py",
    "features/backup/vm_restore/live_pull.py",
    "features/ha/failover/decision.py",
    "features/ha/failover/queries.py",
    "features/ha/drill/prediction.py",
    "features/ha/drill/queries.py",
    "features/ha/failover/failed_starts.py",
    "features/ha/planned_move/lost_devices_commands.py",
    "features/replication/firmware/uefi_service.py",
    "features/replication/firmware/tpm_service.py",
    "features/cluster/processor/overview.py",
    "features/replication/replica/replacement.py",
    "features/replication/protection/wish_status.py",
    "features/vm/migration/start.py",
    "features/vm/migration/reports.py",
    "features/vm/migration/target.py",
    "core/feature_levels.py",
    "features/vm/vm/service.py",
    "features/vm/vm/on_host/plan.py",
    "features/vm/vm/on_host/load_desired.py",
    "features/vm/vm/on_host/report_diff.py",
    "features/vm/vm/on_host/task_executor.py",
    "features/vm/vm/on_host/task_plan.py",
    "features/vm/vm/tasks.py",
    "features/vm/hardware/handlers.py",
    "features/vm/snapshot/handlers.py",
    "hypervisor/libvirt/kvm_probe.py",
    "core/texts/validation_messages.py",
)


def test_message_codes_match_catalogue() -> None:
    used = {
        code
        for path in MESSAGE_SOURCES
        for code in re.findall(
            r'(?<!permission=)"((?:step|level|acceleration|fault|ha|processor)\.[a-z-]+)"',
            (PACKAGE / path).read_text(encoding="utf-8"),
        )
    }
    # The source uses these without a literal code, because they have no values.
    without_values = {"step.accepted", "step.done", "step.failed", "fault.missing"}
    silent = {code for code in core.MESSAGES if code.startswith("level.") and "silent" in code}
    catalogue_codes = {
        code for code in core.MESSAGES if not code.startswith(("event.", "wants.", "kept.", *OWN_CATALOGUES))
    }
    assert {"level.silent"} | catalogue_codes == used | without_values | silent


def test_field_requirements_match_catalogue() -> None:
    requirements = {
        metadata["wants"]
        for kind in REGISTRY.actions
        for metadata in field_metadata(kind).values()
        if metadata.get("wants")
    }
    type_codes = {f"wants.{kind}" for kind in ("int", "float", "str", "bool", "array", "object", "null")}  # msgspec's
    assert requirements == {
        text for code, text in core.MESSAGES.items() if code.startswith("wants.") and code not in type_codes
    }


@pytest.mark.parametrize("code", [code for code in core.MESSAGES if code.startswith("step.")])
def test_stored_step_text_is_parsed(code: str) -> None:
    values: dict[str, str | int | list[core.Message]] = {
        name: f"{name}-1; of {{it}}" if name == "why" else f"{name}-1"
        for name in re.findall(r"\{(\w+)\}", core.MESSAGES[code])
    }
    message = core.Message(code, values)
    assert parse_sentence(as_sentence(message), "step") == message


def test_stored_texts_belong_to_messages() -> None:
    for code, text in STORED_TEXTS.items():
        assert set(re.findall(r"\{\w+\}", text)) == set(re.findall(r"\{\w+\}", core.MESSAGES[code])), code


def test_event_below_level_3_is_stored_in_released_wording_and_shown_in_present_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(core.MESSAGES, "event.vm.created", "VM {name} was created from image {image}")
    stored = encode_message(core.event_text("vm.created", name="web", image="debian"), 2)
    assert stored == "created machine web from debian"  # hashed in the event log of every node
    assert decode_text(stored, "event.vm.created") == ("VM web was created from image debian")
    assert decode_text("of a newer release", "event.vm.created") == "of a newer release"


def test_unknown_text_is_not_parsed_as_message() -> None:
    assert parse_sentence("building", "step") is None
    assert parse_sentence("image  is being copied from ", "step") is None
    assert parse_sentence("no node supports more than feature level 1", "step") is None


def test_libvirt_states_are_translated() -> None:
    reasons = {to_power_state(state, number)[1] for state in range(8) for number in range(32)} - {""}
    assert len(reasons) > 15
    own_reasons = {"no domain on the host", "host failed", "host shutdown", INTERNAL_ERROR, PANICKED}
    expected = {f"reason.{word.replace(' ', '-')}" for word in reasons | own_reasons}
    for language in ("en", "tr"):
        assert {key for key in catalogue(language) if key.startswith("reason.")} == expected


def test_problem_titles_are_translated() -> None:
    titles = {
        f"title.{page.stem}": page.read_text(encoding="utf-8").splitlines()[0].removeprefix("# ")
        for page in (ROOT / "assets/problems").glob("*.md")
    }
    turkish = catalogue("tr_problems")
    assert turkish.keys() == titles.keys()
    assert [key for key, title in titles.items() if turkish[key] == title] == []
