"""The acceleration probe, with programs that stand in for QEMU."""

from pathlib import Path

import pytest

from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.texts.messages import Message
from girginosvm.hypervisor.firmware.descriptors import efi_descriptors
from girginosvm.hypervisor.libvirt.facts import cpu_model, os_name
from girginosvm.hypervisor.libvirt.kvm_probe import boot_sector, probe_kvm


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
