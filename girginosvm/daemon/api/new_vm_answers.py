"""Adds the summary of a new VM to the answer. It is not in the log, because released results must not change."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_summary.queries import summary_of
from girginosvm.features.transfer.vm_import.commands import FinishImport, StartImport
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader

# A conversion is missing: its VM gets pool and networks only when the operation ends.
NEW_VM_COMMANDS: Final = (CreateVm, CloneVm, StartImport, FinishImport, RestoreBackup, AdoptVm)


def with_summary(reader: Reader, result: Result) -> Result:
    """Return the result of one of these commands with the summary of its VM, unless that VM is gone."""
    vm = result.value.get("vm", "")
    if find_vm(reader, vm) is None:
        return result
    summary = msgspec.to_builtins(summary_of(reader, vm))
    return msgspec.structs.replace(result, value=result.value | {"summary": summary})
