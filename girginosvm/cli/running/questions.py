"""The previews, refusals and questions of single commands. `steps` names these functions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError
from girginosvm.core.parsing.units import GIB, format_size

Preview = dict[str, Any]
# Commands that delete only what is empty: the fields of the preview that count the contents, and their words.
_CONTENTS: Final = {
    "customer rm": {"vms": "VMs"},
    "project rm": {"vms": "VMs", "networks": "networks", "retained_disks": "retained disks", "backups": "backups"},
    "dcim site rm": {"racks": "racks"},
    "dcim rack rm": {"devices": "devices"},
}


def ask_only_to_replace(invocation: Invocation, client: Client, console: Console) -> bool:
    """Let a restore that only creates a VM run without a question."""
    invocation.options._yes |= not invocation.values.get("replace")
    return True


def ask_before_suspension(invocation: Invocation, client: Client, console: Console) -> bool:
    """Ask on a terminal, because other platforms keep the memory of a guest that is suspended."""
    if not invocation.options._yes and confirmation.can_ask(console):
        names = ", ".join(each.values["vm"] for each in invocation.for_each_name())
        vms = "all VMs that match the filter" if invocation.options._filter else names
        console.print_message(f"This is for unpaid invoices. To keep the memory, use: {console.prog} vm pause")
        confirmation.require_yes(f"Shut down {vms}, and refuse every start until the suspension ends?", console)
    return True


def restore(invocation: Invocation, client: Client) -> Any:
    """Return the preview of a restore, which takes all options of the command."""
    lists = {name: ",".join(map(str, invocation.values.get(name) or ())) or None for name in ("networks", "disks")}
    return client.get(invocation.path, invocation.parameters | lists).value


def describe_conversion(invocation: Invocation, preview: Preview) -> list[str]:
    """Return what `vm convert` would change."""
    return list(preview["changes"])


def warn_of_snapshots(invocation: Invocation, preview: Preview) -> str:
    """Return what the removal of a disk does to the snapshots of its VM, if the VM has some."""
    text = "The disk's data in all snapshots is deleted too: a revert cannot bring back the disk or its earlier data."
    return text if preview.get("snapshots") else ""


def refuse_foreign_snapshot(invocation: Invocation, preview: Preview) -> None:
    """Refuse a snapshot from the time of another customer."""
    if preview.get("other_customer") and not invocation.values.get("other_customer"):
        detail = f"snapshot {preview['name']} is from before the VM came to its customer"
        raise CliError("Unsafe", "disk-of-other-customer", detail, hint="--other-customer")


def refuse_used_image(invocation: Invocation, preview: Preview) -> None:
    """Refuse to delete an image that linked clones need."""
    if clones := preview.get("vms", 0) + preview.get("retained_disks", 0):
        detail = f"cannot delete image {preview['name']}: linked clones need it (VMs and retained disks: {clones})"
        hint = "girginosvm vm list and girginosvm storage disk list show them"
        raise CliError("InUse", "image-in-use", detail, hint=hint)


def refuse_contents(invocation: Invocation, preview: Preview) -> None:
    """Refuse to delete an object that is not empty."""
    command = invocation.command["name"]
    if found := [f"{word} ({preview[key]})" for key, word in _CONTENTS[command].items() if preview.get(key)]:
        noun = command.split()[-2]
        raise CliError("InUse", f"{noun}-in-use", f"cannot delete {noun} {preview['name']}: it has {', '.join(found)}")


def include_power_off(invocation: Invocation, preview: Preview) -> None:
    """Power off a running VM whose node is reachable. The question says so."""
    if _is_on(preview) and preview.get("heard") is not False:
        invocation.values["force"] = True


def refuse_vm_deletion(invocation: Invocation, preview: Preview) -> None:
    """Refuse to delete a VM that is protected or running."""
    if preview.get("delete_protection"):
        detail = f"cannot delete VM {preview['name']}: it is protected against deletion"
        hint = f"end that first: girginosvm vm set {preview['name']} --no-delete-protection"
        raise CliError("Conflict", "vm-delete-protected", detail, hint=hint)
    if _is_on(preview) and not invocation.values.get("force"):
        name = preview.get("name") or invocation.values.get("vm")
        if preview.get("heard") is False:
            node, state = preview.get("node"), preview.get("state")
            detail = f"cannot delete VM {name}: its node {node} is unreachable, last known state: {state}"
            hint = (
                f"use --force to delete it when {node} is back; to run it on another node: girginosvm vm recover "
                f"{name}; if that host is lost for good, remove the node with its VMs: "
                f"girginosvm cluster remove {node} --lost"
            )
            raise CliError("Conflict", "vm-running", detail, hint=hint)
        hint = f"girginosvm vm stop {name}, or delete it with --force"
        raise CliError("Conflict", "vm-running", f"VM {name} is running", hint=hint)


def describe_vm_deletion(invocation: Invocation, vm: dict[str, Any]) -> list[str]:
    """Return a line with what `vm delete` would do to a VM and its disks."""
    count = len(vm.get("disks") or [None])
    disks = f"{count} {'disk' if count == 1 else 'disks'} of {format_size(int(vm.get('disk_gb') or 0) * GIB)}"
    verb = "deletes" if invocation.values.get("purge") else "keeps"
    text = f"would delete {_describe(vm, str(invocation.values.get('vm')))}; {verb} {disks}"
    try:
        refuse_vm_deletion(invocation, vm)
    except CliError as error:
        text = f"this would be refused: {error.detail}" if vm.get("delete_protection") else f"{text}; needs --force"
    return [text]


def delete_vm(invocation: Invocation, previews: Sequence[Preview]) -> str:
    """Return the question before VMs are deleted."""
    disks = sum(len(preview.get("disks") or [None]) for preview in previews)
    owner = "Its" if len(previews) == 1 else "Their"
    verb = "deleted, too" if invocation.values.get("purge") else "kept"
    power = " It will be powered off." if len(previews) == 1 and _is_on(previews[0]) else ""
    effect = f"{power} {owner} {'disk is' if disks == 1 else 'disks are'} {verb}."
    return f"Delete {_objects('VM', invocation, previews)}?{effect}"


def delete_image(invocation: Invocation, previews: Sequence[Preview]) -> str:
    """Return the question before images are deleted."""
    return f"Delete {_objects('image', invocation, previews)}?"


def delete_disk(invocation: Invocation, previews: Sequence[Preview]) -> str:
    """Return the question before retained disks are deleted."""
    return f"Delete {_objects('disk', invocation, previews)}? {'Their' if len(previews) > 1 else 'Its'} data is lost."


def forget_disk(invocation: Invocation, previews: Sequence[Preview]) -> str:
    """Return the question before retained disks are taken off the list."""
    effect = "The files stay." if len(previews) > 1 else "The file stays."
    return f"Remove from the list of retained disks: {_objects('disk', invocation, previews)}? {effect}"


def _objects(noun: str, invocation: Invocation, previews: Sequence[Preview]) -> str:
    given = str(next(iter(invocation.positional_values.values()), ""))
    names = ", ".join(_describe(preview, given) for preview in previews)
    return f"{noun} {names}" if len(previews) == 1 else f"{len(previews)} {noun}s: {names}"


def _describe(preview: dict[str, Any], given: str) -> str:
    name = preview.get("name") or preview.get("path") or given
    parts = [str(preview["state"])] if preview.get("state") not in (None, "", "retained", "ready") else []
    if parts and preview.get("heard") is False:  # the last known state
        parts.insert(0, "was")
    parts += [f"on {preview['node']}"] if preview.get("node") else []
    return f"{name} ({' '.join(parts)})" if parts else str(name)


def _is_on(vm: dict[str, Any]) -> bool:
    return vm.get("desired") == "on" or vm.get("state") == "running"
