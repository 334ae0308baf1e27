"""The lines that guide through an empty cluster, and those of stricter rules that an upgrade has left off."""

from __future__ import annotations

from typing import Final

from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.backup.deleted.records import load_rules
from girginosvm.features.backup.destination.records import confirms_first, current_key
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.cluster.safeguard.service import available_safeguards, is_safeguard_on
from girginosvm.features.monitoring.checklist.responses import ChecklistLine
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.state.reader import Reader

_NOT_OF_A_TEST: Final = "id NOT IN (SELECT id FROM selftest_object)"


def first_steps(reader: Reader) -> list[ChecklistLine]:
    """Return the lines for image, network and first VM, or none once there is a VM."""
    if reader.one(f"SELECT 1 FROM vm WHERE id NOT IN ({TEMPORARY_VMS}) LIMIT 1"):
        return []
    images = reader.mapping(f"SELECT state, min(name) FROM image WHERE {_NOT_OF_A_TEST} GROUP BY state ORDER BY state")
    if image := images.get("ready"):
        first_vm = line("first-vm", "open", "first-vm.none", "create-vm", image)
    else:
        first_vm = line("first-vm", "open", "first-vm.waits")
    return [_image(images), _network(reader), first_vm]


def _image(names_by_state: dict[str, str]) -> ChecklistLine:
    if name := names_by_state.get("ready"):
        return line("image", "ok", "image.ok", name=name)
    if name := names_by_state.get("pulling"):
        return line("image", "running", "image.pulling", name=name)
    if name := names_by_state.get("failed"):
        return line("image", "open", "image.failed", "add-image", name=name)
    return line("image", "open", "image.none", "add-image")


def _network(reader: Reader) -> ChecklistLine:
    row = reader.one(
        f"SELECT name, kind FROM network WHERE {_NOT_OF_A_TEST} AND id NOT IN (SELECT network FROM network_problem) "
        "ORDER BY kind = 'nat', name, id LIMIT 1"
    )
    if row is None:
        return line("network", "open", "network.none", "add-network")
    if row["kind"] == "nat":
        return line("network", "ok", "network.nat", "add-network", name=row["name"])
    return line("network", "ok", "network.ok", name=row["name"])


def rules_that_are_off(reader: Reader) -> list[ChecklistLine]:
    """Return a line for each rule that a new cluster has, and this one could have and lacks."""
    if not reader.has_table("deletion_rules"):
        return []
    lines = []
    if not load_rules(reader).keep_ms:
        lines.append(line("deletion-delay", "open", "deletion-delay.off", "delay-deletions"))
    if current_key(reader) and not confirms_first(reader):  # the first key switches the rule on
        lines.append(line("key-rotation", "open", "key-rotation.off", "confirm-keys-first"))
    if reader.one("SELECT 1 FROM customer LIMIT 1"):
        if not has_strict_contracts(reader):
            lines.append(line("strict-contracts", "open", "strict-contracts.off", "make-contracts-strict"))
        if not reader.one("SELECT 1 FROM default_quota LIMIT 1"):
            lines.append(line("default-quota", "open", "default-quota.off", "set-default-quota"))
    off = [name for name in available_safeguards(reader) if not is_safeguard_on(reader, name)]
    return lines + [line(name, "open", f"{name}.off", "switch-on-safeguard", name) for name in off]
