"""The compiled build (``make exe``) works in a bare system without Python, and with the libraries of the target."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.lab import bare_system, installable, machine
from tests.support.node_processes import create_qcow2

pytestmark = pytest.mark.build

SELFTEST = "/opt/girginosvm.bin selftest; ls /tmp"
START_NODE = """
ln -s /opt/girginosvm.bin /usr/bin/girginosvm
export GIRGINOSVM_ADDRESS=127.0.0.1 GIRGINOSVM_BIND=127.0.0.1
girginosvm agent --dev --fake-host 2>/log &
for try in {1..100}; do girginosvm storage pool list 2>&1 | grep -q default && break; sleep 0.2; done
"""
# The command line over its socket, and what bash does on Tab.
USE_NODE = """
eval "$(girginosvm completion bash)"
COMP_WORDS=(girginosvm node show "$(girginosvm node list -f csv --fields name | tail -1 | cut -c1)"); COMP_CWORD=3
_girginosvm
echo "completed: ${COMPREPLY[*]}"
kill %1
wait %1
echo "ended with $?"
"""
# Only workers load the libraries that compress and encrypt.
BACK_UP = """
set -e
mkdir /share
girginosvm backup destination create nas --kind local --path /share
girginosvm image upload tiny --file /tiny.qcow2
girginosvm vm create web --image tiny --memory 64
girginosvm vm backup run web
girginosvm vm backup restore "$(girginosvm vm backup list web -f csv --fields id | tail -1)" --name copy
girginosvm cluster backup run
girginosvm cluster backup restore /var/backups/center-*.tar.zst --dry-run
girginosvm vm list -f csv --fields name
"""


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return bare_system.unpack(tmp_path)


def test_selftest_passes_without_python_and_leaves_nothing(compiled_build: Path, root: Path) -> None:
    done = bare_system.run(root, compiled_build, SELFTEST)
    assert "libvirt: ok" in done.stdout, done
    assert "nothing is missing" in done.stdout.splitlines()[-1], done


def test_selftest_passes_with_a_libvirt_that_needs_a_newer_openssl(compiled_build: Path) -> None:
    """A bundled OpenSSL would hide that of the host, and libvirt could not be loaded."""
    needed = subprocess.check_output(["objdump", "-p", "/usr/lib/x86_64-linux-gnu/libvirt.so.0"], text=True)
    assert "libcurl.so.4" in needed, "run this test in the target system: build/target/run.sh"
    done = subprocess.run([compiled_build / "girginosvm.bin", "selftest"], text=True, capture_output=True, check=False)
    assert (done.returncode, "libvirt: ok" in done.stdout) == (0, True), done


def test_node_command_line_and_completion_work_without_python(compiled_build: Path, root: Path) -> None:
    done = bare_system.run(root, compiled_build, START_NODE + USE_NODE)
    lines = done.stdout.splitlines()
    assert lines[-1:] == ["ended with 0"], (done, (root / "log").read_text()[-2000:])
    assert lines[-2].removeprefix("completed: "), done


def test_workers_back_up_and_restore_without_python(compiled_build: Path, root: Path) -> None:
    create_qcow2(root / "tiny.qcow2")
    done = bare_system.run(root, compiled_build, START_NODE + BACK_UP)
    assert done.returncode == 0, (done, (root / "log").read_text()[-2000:])
    assert set(done.stdout.split()[-2:]) == {"web", "copy"}


def test_lintian_reports_no_error_for_its_deb(compiled_build: Path, tmp_path: Path) -> None:
    """Fails if lintian does. Most of its checks concern executables and libraries, which a stand-in does not have."""
    package = installable.package_tree(compiled_build, tmp_path, 1, kind="deb")
    installable.run(*machine.on_machine("lintian", "--allow-root", "--fail-on=error", package))


def test_its_rpm_requires_the_openssl_of_almalinux_10_1_and_no_library_that_it_contains(
    compiled_build: Path, tmp_path: Path
) -> None:
    """So rpm and dnf refuse a host with AlmaLinux 10.0, on which the program would not start, before any change."""
    required = installable.run("rpm", "-qp", "--requires", installable.package_tree(compiled_build, tmp_path, 1))
    versions = re.findall(r"\(OPENSSL_3\.(\d+)\.0\)", required)
    assert max(map(int, versions), default=None) == 4
    assert not set(re.findall(r"^[^(\n]+", required, re.MULTILINE)) & {
        each.name for each in compiled_build.rglob("*.so*")
    }
