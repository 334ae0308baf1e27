"""Asks QEMU which features the host's processor has in a guest of each machine type.

libvirt describes the processor without a machine type, so a short-lived QEMU of each type is asked. It runs no guest.
Only its difference from a QEMU without a machine is used: the other features keep the names that libvirt gives them
(``docs/adr/0121-features-of-machine-types.md``).
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.host.processor_types import FeatureDifference, HostProcessor
from girginosvm.hypervisor.process import run

_NO_MACHINE: Final = "none"
_TIMEOUT_S: Final = 30
_MAX_ERROR_CHARS: Final = 300
_QUESTION: Final = "features"
_COMMANDS: Final = (
    {"execute": "qmp_capabilities"},
    {
        "execute": "query-cpu-model-expansion",
        "arguments": {"type": "static", "model": {"name": "host"}},
        "id": _QUESTION,
    },
    {"execute": "quit"},
)


async def ask_qemu(binary: str, machine_type: str) -> frozenset[str]:
    """Return the features of ``-cpu host`` with this machine type, by QEMU's names. Raises HostError.

    The question names the model. The command line must not: without a machine, QEMU cannot create a processor."""
    result = await run(
        *(binary, "-nodefaults", "-no-user-config", "-display", "none", "-S", "-qmp", "stdio"),
        *("-machine", machine_type, "-accel", "kvm"),
        stdin="".join(json.dumps(command) + "\n" for command in _COMMANDS).encode(),
        timeout_s=_TIMEOUT_S,
        ends_with_us=True,
    )
    try:
        answer = next(found for found in map(json.loads, result.out.splitlines()) if found.get("id") == _QUESTION)
        return frozenset(name for name, value in answer["return"]["model"]["props"].items() if value is True)
    except (StopIteration, ValueError, KeyError) as error:
        output = " ".join((result.err or result.out).split())[-_MAX_ERROR_CHARS:]
        raise HostError("program-failed", f"{binary} failed with exit code {result.code}: {output}") from error


class MachineFeatures:
    """Remembers QEMU's answers until its file is replaced, or libvirt finds other features on the host.

    Several threads may use it, each with its own event loop. At worst two of them ask the same question."""

    def __init__(self) -> None:
        self._known: tuple[object, dict[str, frozenset[str] | HostError]] = (None, {})

    async def add_differences(
        self, host: HostProcessor, binary: str, machine_types: Iterable[str], *, repeats_failed: bool
    ) -> HostProcessor:
        """Return ``host`` with the differences of these machine types, by QEMU's names. Never raises.

        A machine type without an answer keeps the features of the host. So does each one without KVM: an emulated
        processor is for tests, and the agent's service may not run QEMU's emulator."""
        if host.acceleration != Acceleration.KVM or not host.features:
            return host
        answers, names = self._answers(binary, host), (_NO_MACHINE, *machine_types)
        for name in names:
            if name not in answers or (repeats_failed and isinstance(answers[name], HostError)):
                answers[name] = await _answer_or_error(binary, name)
            if isinstance(answer := answers[name], HostError) and (
                name == _NO_MACHINE or answer.code != "program-failed"
            ):
                break  # the other machine types would fail as well, or take as long
        return _with_answers(host, {name: answers[name] for name in names if name in answers})

    def _answers(self, binary: str, host: HostProcessor) -> dict[str, frozenset[str] | HostError]:
        known, version = self._known, (_file_version(binary), host.features)
        if known[0] != version:
            known = self._known = (version, {})
        return known[1]


def _file_version(path: str) -> tuple[int, ...]:
    try:
        status = os.stat(path)
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_ctime_ns


async def _answer_or_error(binary: str, machine_type: str) -> frozenset[str] | HostError:
    try:
        return await ask_qemu(binary, machine_type)
    except HostError as error:
        return error


def _with_answers(host: HostProcessor, answers: dict[str, frozenset[str] | HostError]) -> HostProcessor:
    """Machine types with the same features share one difference, which keeps the report short."""
    errors = [f"{name}: {answer.detail}" for name, answer in answers.items() if isinstance(answer, HostError)]
    general, groups = answers[_NO_MACHINE], dict[frozenset[str], list[str]]()
    if isinstance(general, HostError):
        return msgspec.structs.replace(host, probe_error=errors[0])
    for name, answer in answers.items():
        if not isinstance(answer, HostError) and answer != general:
            groups.setdefault(answer, []).append(name)
    differences = tuple(
        FeatureDifference(
            machine_types=tuple(names), added=tuple(sorted(own - general)), removed=tuple(sorted(general - own))
        )
        for own, names in groups.items()
    )
    return msgspec.structs.replace(host, differences=differences, probe_error=next(iter(errors), ""))


# The node's report and each start of a guest share the answers, so that a start does not wait for a further QEMU.
MACHINE_FEATURES: Final = MachineFeatures()
