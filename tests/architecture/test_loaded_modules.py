"""A process loads only the modules that it uses. Each one stays in memory on every node, and one import is enough."""

import subprocess
import sys
from pathlib import Path

import pytest

from girginosvm import __version__

ROOT = Path(__file__).parents[2]
# Starts a daemon as far as its options, runs further code, and prints the modules before and after that code.
PROBE = """
import contextlib, io, sys
from girginosvm.__main__ import main

def print_modules():
    print(*(name for name, module in sys.modules.items() if module))

daemon, code = sys.argv[1:]
sys.argv[1:] = [daemon, "--help"]
with contextlib.suppress(SystemExit), contextlib.redirect_stdout(io.StringIO()):
    main()
print_modules()
exec(code)
print_modules()
"""
REPLAY = f"""
from pathlib import Path
from tempfile import TemporaryDirectory
from tests.support.replay_log import REGISTRY, Logger, SqliteStateMachine, read
with TemporaryDirectory() as directory:
    state = SqliteStateMachine(Path(directory, "state.db"), REGISTRY, Logger(), incarnation="test")
    for entry in read(Path("tests/golden/log/{__version__}.log")):
        state.apply(entry)
"""
LOAD_FEATURES = """
from girginosvm.features.registry import REGISTRY
REGISTRY.handlers(object)
for feature in REGISTRY.features:
    with contextlib.suppress(AttributeError):  # a manifest imports its reconcilers before it uses the context
        feature.reconcilers(None)
"""
RARELY_USED = ("acme", "asyncssh", "fido2", "joserfc", "markdown_it", "pycdlib", "pyrage", "rich", "yaml", "zstandard")
RARELY_USED += ("difflib", "statistics", "tarfile")


def loaded_modules(daemon: str, code: str) -> tuple[set[str], set[str]]:
    """Return the modules of a new process after its start, and after ``code``."""
    output = subprocess.check_output([sys.executable, "-c", PROBE, daemon, code], cwd=ROOT, text=True)
    started, later = output.splitlines()
    return set(started.split()), set(later.split())


@pytest.fixture(scope="module")
def raft_modules() -> tuple[set[str], set[str]]:
    return loaded_modules("raft", REPLAY)


def test_raft_process_loads_nothing_of_the_agent(raft_modules: tuple[set[str], set[str]]):
    started, _ = raft_modules
    own = (f"girginosvm.{name}" for name in ("backup", "cli", "daemon.agent", "daemon.api", "http", "hypervisor"))
    libraries = (
        "aiohttp",
        "argon2",
        "cryptography.hazmat",
        "http.client",
        "sqlite3",
        "typing_extensions",
        *RARELY_USED,
    )
    assert {"girginosvm.features.registry", "pysyncobj"} <= started
    assert started & {*own, *libraries} == set()
    assert {name for name in started if name.endswith(("reconciler", "handlers"))} == set()


def test_commands_import_only_the_library_for_licences(raft_modules: tuple[set[str], set[str]]):
    """An import in a command delays all entries behind it, and may find the files of another release."""
    started, replayed = raft_modules
    for_licences = {"cryptography", "bcrypt", "_cffi_backend", "_openssl"}
    allowed = {"tests", *for_licences, *sys.stdlib_module_names}
    assert {name for name in replayed - started if name.partition(".")[0] not in allowed} == set()


def test_agent_loads_no_library_of_rare_tasks():
    _, loaded = loaded_modules("agent", LOAD_FEATURES)
    assert "girginosvm.features.vm.vm.on_host.reconciler" in loaded
    assert loaded & {"girginosvm.cli", "pysyncobj", "sqlite3", *RARELY_USED} == set()


def test_guard_loads_no_tls_and_no_feature():
    started, _ = loaded_modules("guard", "")
    assert "girginosvm.hypervisor.lease.guard" in started
    assert started & {"_ssl", "apsw", "girginosvm.features", "typing_extensions"} == set()
