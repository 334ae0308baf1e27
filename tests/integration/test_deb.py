"""Builds the deb from a stand-in for the compiled program, and reads it.

In tests/e2e, test_compiled_build.py gives the real package to lintian, and test_deb_on_host.py installs it.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from girginosvm import __version__
from tests.support.lab import machine
from tests.support.lab.installable import build_package, package_tree, run
from tests.support.node_processes import REPO

pytestmark = pytest.mark.host

SHARED = "/usr/share/girginosvm"
# Where the deb has files of the RPM.
MOVED = {
    r"^/usr/local/bin/": f"{SHARED}/bin/",
    r"^/etc/girginosvm/": f"{SHARED}/",
    r"^/etc/": f"{SHARED}/etc/",
    r"^/usr/share/licenses/girginosvm/": "/usr/share/doc/girginosvm/licenses/",
    r"/zsh/site-functions/": "/zsh/vendor-completions/",
    r"\.8$": ".8.gz",
}


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_package(tmp_path_factory.mktemp("package"), kind="deb")


@pytest.fixture(scope="module")
def unpacked(package: Path) -> Path:
    run("dpkg-deb", "--raw-extract", package, package.parent / "unpacked")
    return package.parent / "unpacked"


def files_below(root: Path) -> set[str]:
    return {f"/{path.relative_to(root)}" for path in root.rglob("*") if not path.is_dir()}


def names_in(package: Path, *fields: str) -> set[str]:
    text = ",".join(run("dpkg-deb", "--field", package, field) for field in fields)
    return {relation.split()[0] for relation in re.split("[,|]", text)}


def test_same_input_gives_same_package(package: Path, tmp_path: Path) -> None:
    assert package.name == f"girginosvm_{__version__}-1_amd64.deb"
    assert build_package(tmp_path, kind="deb").read_bytes() == package.read_bytes()


def test_it_has_the_files_of_the_rpm_with_apparmor_instead_of_selinux(unpacked: Path, tmp_path: Path) -> None:
    listing = run("rpm", "-qp", "--qf", "[%{FILEMODES:perms} %{FILENAMES}\n]", build_package(tmp_path))
    of_rpm = "\n".join(line.split()[1] for line in listing.splitlines() if not line.startswith("d"))
    for pattern, place in MOVED.items():
        of_rpm = re.sub(pattern, place, of_rpm, flags=re.MULTILINE)
    assert set(of_rpm.split()) - files_below(unpacked) == {"/usr/share/selinux/packages/girginosvm.cil"}

    for unit in unpacked.glob("usr/lib/systemd/system/*.*"):
        assert unit.is_dir() or unit.read_bytes() == (REPO / "packaging/rpm" / unit.name).read_bytes()
    rules = files_below(REPO / "packaging/apparmor")
    assert files_below(unpacked / f"{SHARED[1:]}/etc/apparmor.d") == rules != set()
    for rule in rules:
        shipped = Path(f"{unpacked}{SHARED}/etc/apparmor.d{rule}").read_text()
        assert shipped.partition("\n")[2] == Path(f"{REPO}/packaging/apparmor{rule}").read_text()


def test_it_has_nothing_that_dpkg_asks_about_or_that_another_package_has(unpacked: Path) -> None:
    assert files_below(unpacked / "DEBIAN") == {"/control", "/md5sums", "/postinst", "/prerm", "/postrm"}
    files = {name.removeprefix(SHARED) if "/etc/" in name else name for name in files_below(unpacked)}
    assert {name for name in files if "girginosvm" not in name and not name.startswith("/DEBIAN/")} == set()
    assert {path.name for path in unpacked.iterdir()} == {"DEBIAN", "usr"}


def test_directories_belong_to_the_user_of_qemu_on_debian(unpacked: Path) -> None:
    lines = (unpacked / "usr/lib/tmpfiles.d/girginosvm.conf").read_text().splitlines()
    assert {name for line in lines if line.startswith("d ") for name in line.split()[3:5]} == {"root", "libvirt-qemu"}


def test_debian_13_has_all_packages_that_it_names(package: Path) -> None:
    """apt resolves them for an empty system, with the lists of the target system."""
    apt = ("apt-get", "--simulate", "--no-install-recommends", "--option=Dir::State::Status=/dev/null")
    caches = ("--option=Dir::Cache::pkgcache=", "--option=Dir::Cache::srcpkgcache=")
    wished = names_in(package, "Recommends", "Suggests")
    installed = set(re.findall(r"^Inst (\S+)", run(*apt, *caches, "install", package, *wished), re.MULTILINE))
    # Debian's rules require these two virtual names.
    assert (names_in(package, "Depends") | wished) - installed == {"default-dbus-system-bus", "dbus-system-bus"}


def test_libraries_are_in_the_packages_that_it_requires(package: Path) -> None:
    lines = (REPO / "packaging/deb/libraries").read_text().splitlines()
    listed = dict(line.split()[:2] for line in lines if not line.startswith("#"))
    found = run("dpkg-query", "--search", *(f"/usr/lib/x86_64-linux-gnu/{name}" for name in listed))
    assert {name: owner for owner, name in re.findall(r"^([^:]+):.*/(.*)$", found, re.MULTILINE)} == listed
    assert set(listed.values()) <= names_in(package, "Depends")


def test_program_with_a_library_that_is_not_listed_is_refused(tmp_path: Path) -> None:
    shutil.copy("/usr/bin/curl", tmp_path / "girginosvm.bin")
    with pytest.raises(AssertionError, match=r"needs libcurl\.so\.4; add the package"):
        package_tree(tmp_path, tmp_path / "deb", 1, kind="deb")


def test_maintainer_scripts_pass_shellcheck(unpacked: Path) -> None:
    scripts = sorted(unpacked.glob("DEBIAN/p*"))
    result = subprocess.run(machine.on_machine("shellcheck", *scripts), capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (0, "")


def test_both_packages_hide_the_same_disks_from_udev() -> None:
    rpm, deb = (
        re.findall(r"udevadm .*", (REPO / "packaging" / name).read_text())
        for name in ("rpm/girginosvm.spec", "deb/scripts/postinst")
    )
    assert rpm == deb != []
