"""Asking QEMU for the features of machine types. A script stands in for it; ``test_qemu_update.py`` has real ones."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.host.processor_types import FeatureDifference, HostProcessor
from girginosvm.hypervisor.fake.processors import PROCESSOR
from girginosvm.hypervisor.libvirt.machine_features import MachineFeatures

HOST = replace(PROCESSOR, acceleration="kvm", machine_types=("new", "old", "older"))
GENERAL = {"avx": True, "pdcm": False, "family": 6}
SCRIPT = """#!/bin/sh
cat >/dev/null
case "$*" in *"-machine none"*-cpu*) echo "apic-id property was not initialized properly" >&2; exit 1;; esac
while [ "$1" != -machine ]; do shift; done
echo "$2" >>"$0.asked"
[ -e "$0.$2" ] || { echo "unsupported machine type" >&2; exit 1; }
echo '{"QMP": {}}'; echo '{"return": {}}'; cat "$0.$2"; echo '{"event": "SHUTDOWN"}'
"""


class Qemu:
    def __init__(self, path: Path) -> None:
        self.path, self.known = path, MachineFeatures()
        self.install(none=GENERAL, new=GENERAL, old=GENERAL | {"pdcm": True}, older=GENERAL | {"pdcm": True})

    def install(self, **answers: dict[str, int]) -> None:
        (new := self.path.with_suffix(".next")).write_text(SCRIPT)
        new.chmod(0o755)
        new.rename(self.path)
        self.answer(**answers)

    def answer(self, **answers: dict[str, int]) -> None:
        for name, props in answers.items():
            answer = {"return": {"model": {"name": "base", "props": props}}, "id": "features"}
            self.path.with_suffix(f".{name}").write_text(json.dumps(answer) + "\n")

    async def read(self, host: HostProcessor = HOST, *, repeats_failed: bool = True) -> tuple[HostProcessor, list[str]]:
        """Return the processor, and the machine types with which QEMU was started for it."""
        (asked := self.path.with_suffix(".asked")).write_text("")
        found = await self.known.add_differences(
            host, str(self.path), host.machine_types, repeats_failed=repeats_failed
        )
        return found, asked.read_text().split()


@pytest.fixture
def qemu(tmp_path: Path) -> Qemu:
    return Qemu(tmp_path / "qemu")


async def test_each_machine_type_is_asked_once_for_each_release_of_qemu(qemu: Qemu) -> None:
    host, asked = await qemu.read()
    assert asked == ["none", "new", "old", "older"]
    assert host.differences == (FeatureDifference(machine_types=("old", "older"), added=("pdcm",)),)
    assert await qemu.read() == (host, [])
    qemu.install(older=GENERAL | {"avx": False})
    host, _ = await qemu.read()
    assert ["avx" in host.features_for(kind) for kind in host.machine_types] == [True, True, False]


async def test_other_features_of_the_host_renew_the_answers(qemu: Qemu) -> None:
    await qemu.read()
    assert len((await qemu.read(replace(HOST, features=HOST.features[1:])))[1]) == 4


async def test_failure_is_reported_and_only_the_report_of_the_node_asks_again(qemu: Qemu) -> None:
    qemu.path.with_suffix(".old").unlink()
    host, _ = await qemu.read()
    assert host.probe_error == f"old: {qemu.path} failed with exit code 1: unsupported machine type"
    assert (host.features_for("old"), "pdcm" in host.features_for("older")) == (HOST.features, True)
    qemu.answer(old=GENERAL)
    assert await qemu.read(repeats_failed=False) == (host, [])
    host, asked = await qemu.read()
    assert (host.probe_error, asked) == ("", ["old"])


async def test_qemu_that_does_not_start_at_all_is_asked_only_once(qemu: Qemu) -> None:
    qemu.path.with_suffix(".none").unlink()
    host, asked = await qemu.read()
    assert (host.differences, host.probe_error.startswith("none: "), asked) == ((), True, ["none"])


async def test_emulated_processor_is_not_asked_for(qemu: Qemu) -> None:
    assert await qemu.read(PROCESSOR) == (PROCESSOR, [])
