"""The acceleration probe, with programs that stand in for QEMU."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from girginosvm.core.host.host_types import Acceleration, KvmProbe
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import decode_text
from girginosvm.hypervisor.firmware.descriptors import efi_descriptors
from girginosvm.hypervisor.libvirt import kvm_probe
from girginosvm.hypervisor.libvirt.facts import cpu_model, os_name
from girginosvm.hypervisor.libvirt.kvm_probe import KvmWatch, boot_sector, probe_kvm

_HANGS_IF_SLOW = "[ ! -e slow ] || exec tail -f /dev/null; exit 33"


def _program(tmp_path: Path, body: str) -> str:
    program = tmp_path / "qemu"
    program.write_text(f"#!/bin/sh\n{body}\n", encoding="utf-8")
    program.chmod(0o755)
    return str(program)


@pytest.mark.parametrize(
    ("body", "acceleration", "words"),
    [
        ("exit 33", Acceleration.KVM, "KVM works: a test VM ran in"),
        ("echo 'no KVM here' >&2; exit 1", Acceleration.TCG, "no KVM here"),
        ("exit 0", Acceleration.TCG, "QEMU exited with code 0"),
        (
            "exec tail -f /dev/null",
            Acceleration.TCG,
            "too slow to be used: a small test VM did not finish within 0.5 s",
        ),
    ],
)
async def test_kvm_probe_requires_exit_code_in_time(
    tmp_path: Path, body: str, acceleration: Acceleration, words: str
) -> None:
    found, reason = await probe_kvm(_program(tmp_path, body), tmp_path / "run", device="/dev/null", timeout_s=0.5)
    assert list((tmp_path / "run").iterdir()) == []
    assert (found, str(reason).endswith(".")) == (acceleration, True)
    assert words in str(reason)


async def test_kvm_probe_skips_without_device_or_qemu(tmp_path: Path) -> None:
    program = _program(tmp_path, "exit 33")
    assert (await probe_kvm(program, tmp_path / "run", device=str(tmp_path / "kvm")))[0] is Acceleration.TCG
    assert (await probe_kvm("", tmp_path / "run", device="/dev/null"))[1] == Message("acceleration.no-qemu")


def test_boot_sector_size_and_signature() -> None:
    assert (len(boot_sector()), boot_sector()[-2:]) == (512, b"\x55\xaa")


def test_cpu_model_and_os_name_are_parsed() -> None:
    assert cpu_model("processor\t: 0\nmodel name\t: EPYC 7003\nmodel name\t: other\n") == "EPYC 7003"
    assert os_name('NAME=x\nPRETTY_NAME="AlmaLinux 10.0 (Purple Lion)"\n') == "AlmaLinux 10.0 (Purple Lion)"
    assert (cpu_model(""), os_name("")) == ("", "")


def test_efi_descriptors_require_plain_firmware_file(tmp_path: Path) -> None:
    code = tmp_path / "CODE.fd"
    code.touch()
    text = (
        '{"interface-types": ["uefi"], "mapping": {"executable": {"filename": "%s"}}, "features": [%s],'
        ' "targets": [{"architecture": "x86_64", "machines": ["pc-q35-*"]}]}'
    )
    (tmp_path / "60-plain.json").write_text(text % (code, ""), encoding="utf-8")
    (tmp_path / "50-secure.json").write_text(text % (code, '"secure-boot", "requires-smm"'), encoding="utf-8")
    (tmp_path / "70-gone.json").write_text(text % (tmp_path / "none", ""), encoding="utf-8")
    (tmp_path / "80-broken.json").write_text("{", encoding="utf-8")
    assert efi_descriptors([str(tmp_path), "/no/such/place"]) == (str(tmp_path / "60-plain.json"),)


@pytest.fixture
async def watch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[KvmWatch]:
    """Watches a QEMU whose test VM hangs while the file ``slow`` exists."""
    program = _program(tmp_path, f'[ "$1" != --version ] || exit 0; cd {tmp_path}\n{_HANGS_IF_SLOW}')
    monkeypatch.setattr(kvm_probe, "qemu_binary", lambda: program)
    monkeypatch.setattr(kvm_probe, "_PAUSES_S", (0.01, 0.01))
    monkeypatch.setattr(kvm_probe, "_INTERVAL_S", 0)
    for name in ("kvm", "slow"):
        (tmp_path / name).touch()
    watch = KvmWatch(tmp_path / "run", device=str(tmp_path / "kvm"), timeout_s=0.3)
    yield watch
    await watch.close()


async def _wait_for(watch: KvmWatch, *, works: bool, keeps_trying: bool = False) -> KvmProbe:
    async with asyncio.timeout(20):
        while ((result := await watch.result(keeps_trying=keeps_trying)).works, result.is_certain) != (works, True):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    return result


async def test_one_slow_test_is_not_certain_and_is_repeated(watch: KvmWatch, tmp_path: Path) -> None:
    first = await watch.result()
    assert (first.works, first.is_certain) == (False, False)
    assert "within 0.3 s" in decode_text(first.reason, "acceleration")
    (tmp_path / "slow").unlink()
    await _wait_for(watch, works=True, keeps_trying=True)
    (tmp_path / "kvm").unlink()
    assert "no-device" in (await _wait_for(watch, works=False)).reason


async def test_after_three_tests_only_a_node_that_had_kvm_tries_again(watch: KvmWatch, tmp_path: Path) -> None:
    await _wait_for(watch, works=False)
    (tmp_path / "slow").unlink()
    tests = watch._tests
    assert (not (await watch.result()).works, watch._tests is tests) == (True, True)
    await _wait_for(watch, works=True, keeps_trying=True)
