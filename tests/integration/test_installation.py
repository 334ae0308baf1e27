"""Builds the package, installs it into a new virtual environment, and uses a node from there, outside the checkout."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import venv
from pathlib import Path

from tests.support.host_logs import HostLogs, files
from tests.support.node_processes import REPO, LocalApi, create_qcow2
from tests.support.ports import free_port

SOURCES = ("assets", "docs", "girginosvm", "requirements", "README.md", "pyproject.toml")
BUILD_SDIST = "import sys; from setuptools import build_meta; print(build_meta.build_sdist(sys.argv[1]))"


def run(*command: str | Path, cwd: Path, **environment: str) -> str:
    """Return what the command printed. Variables that could lead it into the checkout are not set."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "GIRGINOSVM"))}
    result = subprocess.run(command, cwd=cwd, env=inherited | environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def install(folder: Path) -> Path:
    """Install the package from its source archive into a new environment, and return the folder of its programs.

    The packages that girginosvm needs are those that run this test.
    """
    source = folder / "source"
    source.mkdir()
    for name in SOURCES:  # a copy, because setuptools writes into the folder that it builds
        copy = shutil.copytree if (REPO / name).is_dir() else shutil.copy
        copy(REPO / name, source / name, **({"symlinks": True} if copy is shutil.copytree else {}))
    environment = folder / "environment"
    venv.create(environment, symlinks=True)
    (site_packages,) = environment.glob("lib/python*/site-packages")
    (site_packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    python = environment / "bin/python"
    pip_install = (sys.executable, "-m", "pip", "--python", python, "install", "-q", "--no-deps")
    build_requirements = tomllib.loads((REPO / "pyproject.toml").read_text())["build-system"]["requires"]
    run(*pip_install, *build_requirements, cwd=folder)
    archive = run(python, "-c", BUILD_SDIST, folder, cwd=source).splitlines()[-1]
    shutil.rmtree(source)
    run(*pip_install, "--no-build-isolation", folder / archive, cwd=folder)
    return environment / "bin"


def test_installed_package_runs_without_its_source(tmp_path: Path) -> None:
    girginosvm = install(tmp_path) / "girginosvm"
    assert "(no-leader)" in run(girginosvm, "explain", "no-leader", cwd=tmp_path)

    root = tmp_path / "node"
    root.mkdir()
    settings = {
        "GIRGINOSVM_ROOT": str(root),
        "GIRGINOSVM_ADDRESS": "127.0.0.1",
        "GIRGINOSVM_BIND": "127.0.0.1",
        "GIRGINOSVM_RAFT_PORT": str(free_port()),
    }
    command = (girginosvm, "agent", "--dev", "--fake-host", "--port", str(free_port()), "--child-of", str(os.getpid()))
    with open(root / "log", "wb") as log:
        agent = subprocess.Popen(
            command, cwd=tmp_path, env={"PATH": os.environ["PATH"], **settings}, stdout=log, stderr=log
        )
    logs = HostLogs("node", files(root, "log"))
    logs.register()
    try:
        node = LocalApi(root)
        node.wait_for("/v1/pools", lambda reply: reply["items"] and reply["items"][0]["capacity_bytes"])
        status, panel = node.get_bytes("/")
        assert status == 200
        scripts = re.findall(rb'src="([^"]+\.js)"', panel)
        pages = [f"/{script.decode()}" for script in scripts] + ["/problems/no-leader", "/docs/", "/docs/start/install"]
        pages.append("/docs/images/overview.png")
        assert scripts
        assert {page: node.get_bytes(page)[0] for page in pages} == dict.fromkeys(pages, 200)

        image = create_qcow2(tmp_path / "image.qcow2")
        run(girginosvm, "image", "upload", "tiny", "--file", image, cwd=tmp_path, **settings)
        run(girginosvm, "vm", "create", "--name", "web01", "--image", "tiny", cwd=tmp_path, **settings)
        node.wait_for("/v1/vms/web01", lambda vm: vm["state"] == "running")
    finally:
        agent.terminate()
        agent.wait(20)
        logs.release()
