"""Fixtures of the end-to-end tests: a virtual host for each test module, and the images of the guests."""

import faulthandler
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab import machine
from tests.support.lab.debian import debian_image
from tests.support.lab.guest_image import tiny_image
from tests.support.lab.lab_host import LabHost
from tests.support.node_processes import REPO


@pytest.fixture(scope="session")
def tiny() -> Path:
    """The disk image of the tiny guest."""
    return tiny_image()


@pytest.fixture(scope="session")
def debian() -> Path:
    """A disk image of Debian with cloud-init."""
    return debian_image()


@pytest.fixture(scope="module")
def host() -> Iterator[LabHost]:
    """A virtual host for the tests of one module."""
    with LabHost() as lab_host:
        yield lab_host


@pytest.fixture(scope="session")
def compiled_build(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of the compiled program. Compiling it can take longer than the limit for a test that hangs."""
    faulthandler.cancel_dump_traceback_later()
    folder = tmp_path_factory.mktemp("build")
    environment = {**os.environ, "OUT": str(folder)}
    done = subprocess.run(
        machine.on_machine("nice", REPO / "build/compile.sh"),
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return folder / "girginosvm.dist"
