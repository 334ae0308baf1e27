"""What a host lacks to run DRBD. The outputs are those of modinfo(8) and modprobe(8)."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host import platform
from girginosvm.hypervisor.drbd import kernel_module
from girginosvm.hypervisor.process import ProcessResult

KERNEL = "6.12.0-55.el10.x86_64"
OLDER = "6.12.0-40.el10.x86_64"


@pytest.fixture(autouse=True)
def os_release(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The host has AlmaLinux, unless a test changes this file."""
    file = tmp_path_factory.mktemp("etc") / "os-release"
    file.write_text('ID="almalinux"\n')
    monkeypatch.setattr(platform, "OS_RELEASE", file)
    return file


@pytest.fixture
def answer(monkeypatch: pytest.MonkeyPatch) -> Callable[[dict[str, str]], None]:
    """Answer each program whose command line ends with the given words. All others fail."""

    def install(outputs: dict[str, str]) -> None:
        async def run(*argv: str) -> ProcessResult:
            output = next((text for words, text in outputs.items() if " ".join(argv).endswith(words)), None)
            return ProcessResult(int(output is None), output or "", "modprobe: ERROR: Key was rejected by service", 1)

        monkeypatch.setattr(kernel_module, "run", run)

    return install


async def test_kernel_without_module_is_named(answer: Callable[[dict[str, str]], None]) -> None:
    answer({})
    problem = await kernel_module.find_module_problem(KERNEL)
    assert f"not installed for the kernel {KERNEL}" in problem
    assert "dnf install" in problem


@pytest.mark.parametrize(
    ("file", "built_for", "fits"),
    [
        (f"/lib/modules/{KERNEL}/extra/drbd9x/drbd.ko", KERNEL, True),
        (f"/lib/modules/{KERNEL}/weak-updates/drbd9x/drbd.ko", OLDER, True),
        (f"/lib/modules/{KERNEL}/extra/drbd9x/drbd.ko", OLDER, False),
    ],
)
async def test_module_must_fit_kernel(
    answer: Callable[[dict[str, str]], None], file: str, built_for: str, fits: bool
) -> None:
    answer({"filename drbd": f"{file}\n", "vermagic drbd": f"{built_for} SMP preempt mod_unload modversions\n"})
    problem = await kernel_module.find_module_problem(KERNEL)
    assert (problem == "") == fits
    assert fits or f"built for the kernel {built_for} and does not fit {KERNEL}" in problem


@pytest.mark.parametrize(
    ("folder", "advice"),
    [
        ("6.12.0-211.7.3.el10_2.x86_64/extra/drbd9x", "dnf downgrade 'kmod-drbd9x-*-*.el10_1.*'"),
        ("6.12.0-55.9.1.el10_0.x86_64/extra/drbd9x", "dnf install"),
        ("6.17.1-1.el10.elrepo.x86_64/kernel/drivers/block/drbd", "dnf install"),
    ],
)
async def test_only_a_module_for_a_later_release_is_to_be_downgraded(
    answer: Callable[[dict[str, str]], None], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, folder: str, advice: str
) -> None:
    answer({})
    (tmp_path / folder).mkdir(parents=True)
    (tmp_path / folder / "drbd.ko").touch()
    monkeypatch.setattr(kernel_module, "_MODULES", tmp_path)
    assert advice in await kernel_module.find_module_problem("6.12.0-124.8.1.el10_1.x86_64")


async def test_next_boot_is_checked_with_its_kernel(answer: Callable[[dict[str, str]], None]) -> None:
    answer({"--default-kernel": f"/boot/vmlinuz-{KERNEL}\n"})
    assert KERNEL in await kernel_module.find_next_boot_problem()


def test_rpm_loads_the_module_with_the_options_of_the_driver() -> None:
    lines = (Path(__file__).parents[4] / "packaging/rpm/girginosvm.modprobe").read_text(encoding="utf-8").splitlines()
    assert lines[-1].split() == ["options", "drbd", *kernel_module.MODULE_OPTIONS]
    assert "max_parallel_resyncs=2" in kernel_module.MODULE_OPTIONS


async def test_rejected_module_names_secure_boot(
    answer: Callable[[dict[str, str]], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def no_problem() -> str:
        return ""

    answer({})
    monkeypatch.setattr(kernel_module, "find_problem", no_problem)
    monkeypatch.setattr(kernel_module, "loaded_version", lambda: 0)
    with pytest.raises(HostError, match="Secure Boot") as raised:
        await kernel_module.load()
    assert raised.value.code == "replica-unsupported"


async def test_debian_is_told_its_own_packages(answer: Callable[[dict[str, str]], None], os_release: Path) -> None:
    os_release.write_text("ID=debian\n")
    answer({})
    assert (await kernel_module.find_module_problem("6.12.48+deb13-cloud-amd64")).endswith(
        "Run: apt install drbd-utils linux-image-amd64"
    )


@pytest.mark.parametrize(("output", "major"), [("8.4.11\n", 8), ("9.3.3\n", 9), (None, 0)])
async def test_version_is_read_from_the_module_file(
    answer: Callable[[dict[str, str]], None], output: str | None, major: int
) -> None:
    answer({"version drbd": output} if output else {})
    assert await kernel_module.installed_version() == major


@pytest.mark.parametrize(
    ("message", "advice"),
    [
        ("Key was rejected by service", "mokutil --import /var/lib/dkms/mok.pub"),
        ("Required key not available", "mokutil --import /var/lib/dkms/mok.pub"),
        ("Invalid argument", "If the kernel was updated, restart the host; otherwise"),
    ],
)
async def test_debian_is_told_to_restart_only_where_that_may_help(
    monkeypatch: pytest.MonkeyPatch, os_release: Path, message: str, advice: str
) -> None:
    os_release.write_text("ID=debian\n")
    refusal = ProcessResult(1, "", f"modprobe: ERROR: could not insert 'drbd': {message}", 1)
    monkeypatch.setattr(kernel_module, "run", AsyncMock(return_value=refusal))
    monkeypatch.setattr(kernel_module, "find_problem", AsyncMock(return_value=""))
    monkeypatch.setattr(kernel_module, "loaded_version", lambda: 0)
    with pytest.raises(HostError, match=advice):
        await kernel_module.load()
