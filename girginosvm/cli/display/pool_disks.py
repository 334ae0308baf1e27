"""Shows the disks that a storage pool is about to get, and asks before they are written."""

from __future__ import annotations

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation, luns
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import usage_error


def prepare(invocation: Invocation, client: Client, console: Console) -> bool:
    """Return whether the command is to be sent. After a question, it names the disks that were shown by their IDs."""
    values, options = invocation.values, invocation.options
    has_other_kind = any(
        values[name] for name in values.keys() - {"name", "pool", "disks", "reserve_percent", "encrypt"}
    )
    if not values.get("disks") or has_other_kind:
        if options._dry_run:
            hint = f"{console.prog} storage pool create --help"
            raise usage_error("--dry-run needs --empty-disk, without the options of other kinds of pools", hint)
        if values.get("lun") and values.get("wipe"):
            luns.confirm_wipe(invocation, client, console)
        return True
    if not options._dry_run and (options._yes or not confirmation.can_ask(console)):
        return True
    query: dict[str, str] = {name: values[name] for name in ("name", "pool") if name in values}
    query |= {"encrypt": "true"} if values.get("encrypt") else {}
    plan = client.get("/v1/pool-disks/plan", query | {"disks": ",".join(values["disks"])}).value
    del plan["not_asked"]
    if options._dry_run:
        console.print_result(plan, invocation)
        console.print_message("dry run: nothing was changed")
        return False
    console.print_preview(plan)
    confirmation.require_yes(f"Give these disks to the storage pool {plan['name']}? They are not mirrored.", console)
    values["disks"] = [f"{disk['node']}:{disk['id']}" for disk in plan["disks"]]
    return True
