"""girginosvm on virtual hosts with Debian's kernel, and a witness: a cluster whose disks DRBD can replicate."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.support.host_logs import HostLogs, files
from tests.support.lab import slow_motion
from tests.support.lab.drbd_nodes import PATIENT_RELEASE, REQUEST_TIMEOUT_S, DrbdNode, SplitNode
from tests.support.lab.kernel_host import compile_sources
from tests.support.lab.kernel_network import SWITCH_ADDRESS, ReplicationSwitch
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import LabError, Startable, wait_until
from tests.support.node_processes import LocalApi

GUEST = Path(__file__).with_name("counting_guest.S")
_PAUSE_S = 0.5
_TIMEOUT_S = 240
_REFUSAL_S = 120


class KernelCluster(Startable):
    """The nodes from h1 on, and a witness on the switch. ``api`` is that of the witness, which is not emulated.

    With ``has_small_disks``, each GiB that a request asks for is ``patient_release.SMALL_GIB``. That needs a
    ``SplitNode`` or a ``PatientNode``.
    """

    def __init__(
        self,
        kind: Callable[..., DrbdNode] = SplitNode,
        *,
        node_count: int = 2,
        source: Path = CHECKOUT,
        has_small_disks: bool = False,
    ) -> None:
        self._source = source
        self._state = Path(tempfile.mkdtemp(prefix="gvm-drbd-", dir="/var/tmp"))
        self._state.chmod(0o711)
        self.switch = ReplicationSwitch(self._state / "switch")
        self.nodes = {f"h{number}": kind(self._state, self.switch, number) for number in range(1, node_count + 1)}
        for node in self.nodes.values():
            node.source, node.has_small_disks = source, has_small_disks
        self.slowdown = max((node.kernel.slowdown for node in self.nodes.values()), default=1)
        self._witness_root = self._state / "witness"
        self.api = LocalApi(self._witness_root)
        # The witness passes a join and each change on to the hosts.
        self.api.request_timeout_s = REQUEST_TIMEOUT_S * self.slowdown
        self._witness: subprocess.Popen[bytes] | None = None
        self._witness_logs = HostLogs("witness", files(self._witness_root, "log"))

    @property
    def witness_root(self) -> Path:
        """The directory for ``--root`` of commands on the witness."""
        return self._witness_root

    def start(self) -> None:
        for source in {CHECKOUT, self._source}:
            compile_sources(source)
        self.switch.start()
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda node: node.boot(), self.nodes.values()))
        self._start_witness()
        for name, node in self.nodes.items():
            wait_until(node.is_ready, _TIMEOUT_S * self.slowdown, name)
        first = self.nodes["h1"]
        center = f"https://{first.host.address}:1996"
        joining: tuple[tuple[Callable[..., Any], str, dict[str, bool]], ...] = (
            (self._call_witness, "/v1/witness", {}),
            *((node.call, "/v1/membership/join", {"confirm": True}) for node in list(self.nodes.values())[1:]),
        )
        for number, (call, path, options) in enumerate(joining, 2):
            token = first.call("POST", "/v1/membership/tokens", {})["token"]
            answer = call("POST", path, {"center": center, "token": token, **options})
            assert "cluster" in answer, answer
            self.wait_for("/v1/membership", lambda status, n=number: len(status.get("members", ())) == n, "the join")
        self.wait_for("/v1/membership", lambda status: status["voters"] == 3, "three voters")

    def stop(self) -> None:
        for node in self.nodes.values():
            node.stop()
        self.switch.stop()
        if self._witness is not None:
            self._witness.wait()
        self._witness_logs.release()
        shutil.rmtree(self._state, ignore_errors=True)

    def wait_for(self, path: str, condition: Callable[[Any], object], what: str) -> Any:
        """Repeat a GET request until ``condition`` accepts its answer, and return that."""
        deadline = time.monotonic() + _TIMEOUT_S * self.slowdown
        while not condition(answer := self.api.call("GET", path)):
            if time.monotonic() > deadline:
                raise LabError(f"waited {_TIMEOUT_S} s for {what}; last answer: {str(answer)[:2000]}")
            time.sleep(_PAUSE_S * self.slowdown)
        return answer

    def wait_for_pool(self, name: str) -> None:
        """Wait until each node has measured a new pool. Before that, the pool takes no disk."""
        self.wait_for(
            f"/v1/pools/{name}",
            lambda pool: sum(bool(each["capacity_bytes"]) for each in pool["nodes"]) == len(self.nodes),
            f"the capacity of pool {name}",
        )

    def choose_leader(self, name: str) -> None:
        """Make a node the leader. The preference ends again, since it would delay the other nodes in an election."""
        self.api.call("POST", "/v1/membership/lead", {"node": name, "order": "first"})
        self.wait_for("/v1/membership", lambda status: status["leader"] == name, f"{name} to lead")
        self.api.call("POST", "/v1/membership/lead", {"node": name, "order": "any"})

    def request(self, path: str, **body: Any) -> Any:
        """Repeat a request until the nodes have reported what it needs. Returns the answer."""
        answer: dict[str, Any] = {}
        deadline = time.monotonic() + _REFUSAL_S * self.slowdown

        def is_accepted(_: Any) -> bool:
            answer.update(self._call_witness("POST", path, body))
            if "operation" not in answer and time.monotonic() > deadline:
                raise LabError(f"{path} was refused: {answer}")
            return "operation" in answer

        self.wait_for("/v1/nodes", is_accepted, f"{path} to be accepted")
        return answer

    def run(self, path: str, **body: Any) -> Any:
        """Like ``request``, and wait until its operation is done."""
        answer = self.request(path, **body)
        operation = self.wait_for(
            f"/v1/operations/{answer['operation']}", lambda reply: reply["state"] != "running", path
        )
        if operation["state"] != "done":
            raise LabError(f"{path}: {operation['problem']}")
        return answer

    def upgrade_witness(self) -> None:
        """End the processes of the witness, and start those of this checkout."""
        assert self._witness is not None
        # nsenter passes no signal on to its child, but ends with it.
        child = Path(f"/proc/{self._witness.pid}/task/{self._witness.pid}/children").read_text()
        os.kill(int(child), signal.SIGTERM)
        self._witness.wait(60)
        self._source = CHECKOUT
        self._start_witness()

    def _start_witness(self) -> None:
        self._witness_logs.register()
        etc = self._witness_root / "etc/girginosvm"
        etc.mkdir(parents=True, exist_ok=True)
        (etc / "girginosvm.toml").write_text(f'address = "{SWITCH_ADDRESS}"\nnode_name = "witness"\nwitness = true\n')
        first = self.nodes["h1"]  # the witness applies the same log, so it needs the same sizes of disks
        clocks = slow_motion.variables() if self.slowdown > 1 else ()
        python = ("env", f"PYTHONPATH={self._source}", *first.variables(), *clocks, sys.executable)
        module = PATIENT_RELEASE if first.has_small_disks or clocks else "girginosvm"
        argv = (*python, "-m", module, "agent", "--dev", "--root", str(self._witness_root))
        with (self._witness_root / "log").open("ab") as log:
            self._witness = subprocess.Popen(
                self.switch.command_inside(*argv), cwd=self._source, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        wait_until(lambda: "members" in self._call_witness("GET", "/v1/membership"), 60, "the witness")

    def _call_witness(self, method: str, path: str, body: Any = None) -> Any:
        try:
            return self.api.request(method, path, body)[1]
        except OSError:
            return {}


def build_guest(directory: Path, *, fills_memory: bool = True, source: Path = GUEST) -> Path:
    """Assemble a guest of one sector, by default the one that counts. Returns a qcow2 image."""
    code, sector, image = directory / "guest.o", directory / "guest.raw", directory / "guest.qcow2"
    for argv in (
        ("gcc", "-m32", *(() if fills_memory else ("-DQUICK",)), "-c", "-o", code, source),
        ("ld", "-m", "elf_i386", "-Ttext", "0x7c00", "--oformat", "binary", "-o", sector, code),
        ("truncate", "-s", "1M", sector),
        ("qemu-img", "convert", "-f", "raw", "-O", "qcow2", sector, image),
    ):
        subprocess.run(argv, check=True, capture_output=True)
    return image
