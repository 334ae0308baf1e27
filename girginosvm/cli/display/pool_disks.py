"""Shows the disks that a storage pool is about to get, and asks before they are written or their keys are erased."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation, luns
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError, usage_error

_OF_ALL_KINDS: Final = frozenset({"name", "pool", "reserve_percent"})
_OF_LUNS: Final = frozenset({"lun", "wipe", "trust_abort", "take_over"})


def prepare(invocation: Invocation, client: Client, console: Console) -> bool:
    """Return whether the command is to be sent. After a question, it names the disks that were shown by their IDs."""
    values, options = invocation.values, invocation.options
    given = {name for name, value in values.items() if value} - _OF_ALL_KINDS
    if options._dry_run and "lun" in given and given <= _OF_LUNS:
        luns.show_plan(invocation, client, console)
        return False
    if given - {"encrypt"} != {"disks"}:
        if options._dry_run:
            hint = f"{console.prog} storage pool create --help"
            raise usage_error(
                "--dry-run needs --empty-disk or --lun, without the options of other kinds of pools", hint
            )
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


def prepare_deletion(invocation: Invocation, client: Client, console: Console) -> bool:
    """Return whether `storage pool delete` is to be sent. On a terminal it asks first if keys would be erased."""
    options = invocation.options
    if options._dry_run:
        for each in invocation.for_each_name():
            pool = client.get(each.path).value
            if each.is_table:
                console.print_line(_describe_deletion(pool))
            else:
                console.print_result(pool, each)
        console.print_message("dry run: nothing was changed")
        return False
    if not options._yes and confirmation.can_ask(console):
        pools = (_find_pool(each, client) for each in invocation.for_each_name())
        if names := [pool["name"] for pool in pools if _has_keys(pool)]:
            noun, owner = ("pool", "Its") if len(names) == 1 else ("pools", "Their")
            effect = f"{owner} keys are erased, so nothing on the disks can be read again."
            confirmation.require_yes(f"Delete the encrypted storage {noun} {', '.join(names)}? {effect}", console)
    return True


def _find_pool(invocation: Invocation, client: Client) -> dict[str, Any]:
    try:
        pool: dict[str, Any] = client.get(invocation.path).value
    except CliError as error:
        if error.code != "pool-missing":  # the deletion reports that, and continues with the other pools
            raise
        return {}
    return pool


def _has_keys(pool: dict[str, Any]) -> bool:
    """A pool that is encrypted on only some nodes has keys, too."""
    return bool(pool.get("encrypted")) or any(node.get("encryption") for node in pool.get("nodes", ()))


def _describe_deletion(pool: dict[str, Any]) -> str:
    if pool["booked_bytes"]:
        return f"this would be refused: storage pool {pool['name']} still has disks"
    if _has_keys(pool):
        effect = "erases its keys, and its disks count as empty"
    elif pool["kind"] == "lun" and pool["shared"]["claimed"]:
        effect = "its LUN counts as empty, unless it has orphans"
    else:
        effect = "its storage is not changed"
    return f"would delete storage pool {pool['name']}; {effect}"
