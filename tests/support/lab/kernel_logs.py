"""The logs of a host with a kernel: its console, QEMU's output, and the logs that its agent has sent.

The files of such a host cannot be read from outside. So its agent sends each log while the log grows, and a host that
hangs or has lost power loses only the last seconds.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.host_logs import HostLogs, Logs, files
from tests.support.lab.kernel_agent_client import AgentClient

_ANSWER_TIMEOUT_S = 5


class KernelLogs(HostLogs):
    """The logs from inside the host are in ``boot1``, ``boot2`` and so on."""

    def __init__(self, name: str, state: Path) -> None:
        super().__init__(name, files(state, "*.log"), self._ask_for_last_lines, self._received_logs)
        self._state = state
        self._agents: list[AgentClient] = []  # one for each boot

    def begin_boot(self) -> None:
        """Register the host, and copy the console of its last boot, which QEMU overwrites."""
        self.register()
        if (console := self._state / "console.log").exists():
            shutil.copy(console, self._state / f"console-of-boot{len(self._agents)}.log")

    def follow(self, agent: AgentClient) -> None:
        """Take the logs of this boot from ``agent``."""
        self._agents.append(agent)

    def _ask_for_last_lines(self) -> Logs:
        if self._agents and not self._agents[-1].update_logs(_ANSWER_TIMEOUT_S):
            raise TimeoutError(f"the agent of {self.name} did not answer, so the last lines may be missing")
        return {}

    def _received_logs(self) -> Logs:
        return {
            f"boot{number}/{path.removeprefix('/')}": bytes(log)
            for number, agent in enumerate(self._agents, 1)
            for path, log in list(agent.logs.items())
        }
