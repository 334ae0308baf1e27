"""girginosvm on a virtual host: its processes, and its command line."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.support.lab import image_mirror
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import LabError, wait_until

CHECKOUT = Path(__file__).resolve().parents[3]
NETWORK_OPTIONS = (
    *("--name", "lab", "--bridge", "br-vsw", "--cidr", "10.78.0.0/24", "--gateway", "10.78.0.1"),
    *("--range-start", "10.78.0.100", "--range-end", "10.78.0.199"),
)


class CommandError(Exception):
    """A command of girginosvm has failed with the exit code ``code``."""

    def __init__(self, code: int, output: str) -> None:
        super().__init__(f"exit {code}: {output}")
        self.code = code


class LabNode:
    """girginosvm with the root directory ``host.root``. Its processes run inside the host and end with it.

    Call the object to run a command: ``node("vm", "list")``.
    """

    module = "girginosvm"  # that of its daemons

    def __init__(self, host: LabHost) -> None:
        self.host = host
        self._supervisor: subprocess.Popen[bytes] | None = None

    def write_settings(self, images: dict[str, Path], *, uefi: frozenset[str] = frozenset()) -> None:
        """Create a signed mirror with ``images``, and settings that trust it. Images in ``uefi`` start with UEFI."""
        folder = self.host.root / "mirror"
        key = image_mirror.create_mirror(folder, images, uefi=uefi)
        etc = self.host.root / "etc/girginosvm"
        etc.mkdir(parents=True, exist_ok=True)
        settings = f'node_name = "{self.host.name}"\nimage_mirror = "{folder}"\nimage_trust_key = "{key}"\n'
        if self.host.address:
            settings += f'address = "{self.host.address}"\n'
        (etc / "girginosvm.toml").write_text(settings)

    def start(self, **variables: str) -> None:
        """Start girginosvm with these environment variables, and wait until the agent answers."""
        self.launch(**variables)
        self.wait_ready()

    def launch(self, **variables: str) -> None:
        """Start girginosvm with these environment variables, without waiting."""
        argv = (sys.executable, "-m", self.module, "agent", "--dev", "--root", str(self.host.root))
        environment = (
            f"PYTHONPATH={CHECKOUT}",
            "PYTHONDONTWRITEBYTECODE=1",
            *(f"{name}={value}" for name, value in variables.items()),
        )
        self._supervisor = self.host.spawn("env", *environment, *argv, log="agent.log")

    def wait_ready(self) -> None:
        """Wait until the agent answers on its Unix socket and its node has reported itself."""
        wait_until(self._lists_nodes, 60, f"the agent, see {self.host.state}/agent.log")

    def _lists_nodes(self) -> bool:
        if self._supervisor is not None and self._supervisor.poll() is not None:
            log = (self.host.state / "agent.log").read_text(errors="replace")
            raise LabError(f"the agent ended:\n{log[-3000:]}")
        try:
            return bool(self("node", "list"))
        except CommandError:
            return False

    def __call__(self, *arguments: str, timeout: float = 120) -> Any:
        """Run a command as root from outside the host, and return its JSON output. CommandError if it fails."""
        output = self.run_text(*arguments, "-f", "json", timeout=timeout)
        value = json.loads(output) if output.strip() else None
        return value["items"] if isinstance(value, dict) and "items" in value else value

    def run_text(self, *arguments: str, timeout: float = 120) -> str:
        """Run a command that prints text, such as ``vm serial``. CommandError if it fails."""
        argv = [sys.executable, "-m", "girginosvm", "--root", str(self.host.root), *arguments]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("GIRGINOSVM_")}
        completed = subprocess.run(
            argv,
            cwd=CHECKOUT,
            env=environment,
            text=True,
            capture_output=True,
            stdin=subprocess.DEVNULL,
            timeout=timeout,
            check=False,
        )
        if completed.returncode:
            raise CommandError(completed.returncode, completed.stderr.strip())
        return completed.stdout

    def find_vm(self, name: str) -> dict[str, Any] | None:
        """The VM as ``vm list`` shows it, None if it does not exist."""
        return next((row for row in self("vm", "list") if row["name"] == name), None)

    def wait_state(self, name: str, state: str, seconds: float = 60) -> dict[str, Any]:
        """Wait until the VM has this state, and return it."""

        def find_in_state() -> dict[str, Any] | None:
            row = self.find_vm(name)
            return row if row and row["state"] == state else None

        return wait_until(
            find_in_state, seconds, f"{name} to be {state}, it is {(self.find_vm(name) or {}).get('state')}"
        )

    def pids(self, *arguments: str) -> list[int]:
        """The processes of the host whose command line contains all of ``arguments``."""
        command_lines = self.host.command_lines().items()
        return [pid for pid, command_line in command_lines if all(word in command_line for word in arguments)]

    def main_pids(self, *arguments: str) -> list[int]:
        """``pids`` without their children, which have the same command line until they run a program of their own."""
        parents = {}
        for pid in self.pids(*arguments):
            with contextlib.suppress(OSError):  # the process has just ended
                parents[pid] = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        return [pid for pid, parent in parents.items() if parent not in parents]

    def kill_all(self) -> None:
        """Kill all girginosvm processes, also the supervisor. Nothing restarts them before ``start``."""
        for pid in self.pids("-m", self.module):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not self.pids("-m", self.module), 10, f"the end of girginosvm on {self.host.name}")

    def resume(self) -> None:
        """Let girginosvm continue after SIGSTOP, and so nsenter, which has stopped with its child."""
        for pid in self.pids("-m", self.module):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
        if self._supervisor is not None:
            self._supervisor.send_signal(signal.SIGCONT)

    def kill(self, process: str) -> None:
        """Kill the process ``raft`` or ``agent``. The supervisor restarts it."""
        for pid in self.pids("-m", self.module, process, "--child-of"):
            os.kill(pid, signal.SIGKILL)
