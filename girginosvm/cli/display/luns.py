"""Asks before a LUN is erased or a node is fenced, and prints what belongs below answers about LUNs."""

from __future__ import annotations

from typing import Any

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.units import format_size


def show_plan(invocation: Invocation, client: Client, console: Console) -> None:
    """Show what `storage pool create --lun` would do. Raises CliError if reading the LUN shows a reason against it."""
    values = invocation.values
    flags = {name: "true" for name in ("wipe", "take_over") if values.get(name)}
    plan = client.get("/v1/lun-pools/plan", {"name": values["name"], "lun": values["lun"], **flags}).value
    console.print_result(plan, invocation)
    if not (plan["reports_aborts"] or values.get("trust_abort")):
        console.print_message("The array has TAS=0, so the pool would get no automatic failover.")
    console.print_message("dry run: nothing was changed; writes and the fence were not tested")


def confirm_wipe(invocation: Invocation, client: Client, console: Console) -> None:
    """Show what `--wipe` would erase, and ask. A script needs `--yes`. Raises CliError without a confirmation."""
    from girginosvm.features.storage.lun_pool.given_wwid import parse_wwid

    values = invocation.values
    if invocation.options._yes:
        return
    if not confirmation.can_ask(console):
        detail = "--wipe needs confirmation, but stdin is not a terminal"
        raise CliError("Unsafe", "confirm-missing", detail, hint="use --yes to confirm")
    try:
        wwid = parse_wwid(values["lun"])
    except Invalid:
        return  # the server gives the same refusal
    lun = next((each for each in client.get("/v1/luns").value["items"] if each["wwid"].lower() == wwid.lower()), None)
    if lun is None or lun["contents"] != "data":
        values["wipe"] = lun is not None and lun["contents"] == "pool"  # the server refuses that, and says why
        return
    console.print_message(
        f"LUN {lun['wwid']} ({lun['model']}, {format_size(lun['size_bytes'])}) has data: {lun['contents_detail']}. "
        "Hosts outside of this cluster may use it; girginosvm cannot see that."
    )
    confirmation.require_yes(f"Erase it for the storage pool {values['name']}?", console)


def note_missing_nodes(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Name the nodes whose LUNs are missing from the list."""
    if invocation.is_table:
        notes = [f"not shown: the LUNs of {each['node']}: {each['problem']}" for each in answer["not_asked"]]
        if not (answer["items"] or notes):
            notes = ["No node has a multipath device. Attach a LUN on each node, with iSCSI or Fibre Channel."]
        console.print_paragraphs(notes)


def readable_report(invocation: Invocation, client: Client, console: Console, answer: Any) -> Any:
    """Put the report on an array into lines of its own, unless a format for programs was chosen."""
    if not (invocation.is_table and (lun := answer.get("lun"))):
        return answer
    abilities = [
        name for name, field in (("reservations of type 7", "has_type_7"), ("APTPL", "has_aptpl")) if lun[field]
    ]
    left_out = ("lun", "fence_ms") if answer["fence"] == "untried" else ("lun",)
    return {name: value for name, value in answer.items() if name not in left_out} | {
        "lun": f"{lun['wwid']}, {format_size(lun['size_bytes'])}",
        "array": lun["model"],
        "abilities": ", ".join((*abilities, f"TAS={int(lun['reports_aborts'])}")),
        **{name: lun[name] for name in ("trust_abort", "registrations", "fenced_node", "untried_because", "paths")},
    }


def preview_fence(invocation: Invocation, client: Client) -> dict[str, Any]:
    """Return the pool with the node, and with its running VMs that have a disk there; None if these are unknown."""
    pool: dict[str, Any] = client.get(invocation.fill_path("/v1/pools/{pool}")).value
    if pool.get("kind") != "lun":
        return pool
    node = client.get(invocation.fill_path("/v1/nodes/{node}")).value["name"]
    try:
        users = {disk["vm_id"] for disk in _all_rows(client, "/v1/vm-disks", f"pool={pool['name']},kind=disk")}
        vms = _all_rows(client, "/v1/vms", f"node={node},state=running")
    except CliError:  # the fence has to stay possible
        return pool | {"node": node, "pausing_vms": None}
    return pool | {"node": node, "pausing_vms": [vm["name"] for vm in vms if vm["id"] in users]}


def _all_rows(client: Client, path: str, conditions: str) -> list[dict[str, Any]]:
    query = {"filter": conditions, "limit": 500}
    page = client.get(path, query).value
    rows = list(page["items"])
    while page["next"]:
        page = client.get(path, query | {"cursor": page["next"]}).value
        rows += page["items"]
    return rows


def describe_fence(invocation: Invocation, pool: dict[str, Any]) -> list[str] | None:
    """Name the VMs that a fence pauses."""
    if "pausing_vms" not in pool:
        return None
    node, vms = pool["node"], pool["pausing_vms"]
    if vms is None:
        effect = f"All VMs of {node} with a disk in the pool pause. Their names could not be read."
    elif vms:
        effect = f"These VMs pause until then: {', '.join(vms)}"
    else:
        effect = f"No VM with a disk in the pool is known to run on {node}."
    return [f"{node} cannot write to storage pool {pool['name']} until it is admitted again by itself.", effect]


def note_sentence(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Say the sentence of a terminal below a plain table, whose fields do not tell what has become of the pool."""
    if invocation.is_table and not console.stdout_is_tty and (answer.get("state") == "done" or answer.get("lun")):
        from girginosvm.cli.display.answers import finished_sentence  # other answers do not need it

        console.print_paragraphs([finished_sentence(answer, invocation, None)[0]])


def warn_of_claim(invocation: Invocation, pool: dict[str, Any]) -> str:
    """Say what the claim of a LUN does to other hosts."""
    if pool.get("kind") != "lun" or pool["shared"]["claimed"]:
        return ""
    return "The claim fences all hosts on this LUN that are not nodes of this cluster. Their guests stop."
