"""Rewrites errors for tenants. Those of commands are written for operators, and name nodes, pools and commands.

A code that is not listed here gets a general sentence, so a new error tells tenants nothing until it is added.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, ErrorInfo, Forbidden, NotLicensed, Problem, ResourceExhausted, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.tenants.tenant import errors as account_errors
from girginosvm.features.tenants.tenant.errors import hide_details

# Their details repeat only what the tenant has sent, or concern only its customer.
SAFE_CODES: Final = account_errors.SAFE_CODES | {
    "provider-only",
    "quota-exceeded",
    "reverse-name-invalid",
    "rules-invalid",
    "ssh-key-exists",
    "user-data-invalid",
    "user-data-unknown",
}
_NO_CAPACITY: Final = ResourceExhausted(
    "capacity-short",
    phrase("there is not enough capacity for this request at the moment; choose a smaller size, or ask your provider"),
)
_SENTENCES: Final[dict[str, Message | str]] = {
    "backup-in-use": phrase("the backup is in use; try again later"),
    "confirm-missing": phrase("this replaces the data of the VM; repeat the request with confirm set to true"),
    "disk-too-small": phrase("the disk of this plan is too small for the image"),
    "etag-mismatch": phrase("this was changed meanwhile; load it again, and repeat your change"),
    "forward-port-taken": phrase("one of these ports is in use; choose another, or leave the port empty"),
    "forward-unsupported": phrase("ports can be forwarded only to an interface with a private address and a gateway"),
    "guest-agent-failed": phrase(
        "the guest agent did not carry out the request; check that qemu-guest-agent runs in the VM, and "
        "that the user exists"
    ),
    "hibernation-unsupported": phrase("this VM cannot be hibernated now; reboot it first, or shut it down"),
    "name-taken": phrase("you already have a VM with this name"),
    "network-exists": phrase("you already have a network with this name"),
    "addresses-exhausted": phrase("the network has no free address"),
    "network-in-use": phrase("VMs are still connected to this VPC; disconnect them first"),
    "disk-unsupported": phrase("this is not possible with the disk or image of this VM; ask your provider"),
    "overtaken": phrase("a newer request has replaced this one"),
    "rule-forbids-start": phrase("the VM cannot start where it is; ask your provider to move it"),
    "snapshot-elsewhere": phrase("this snapshot is not available at the moment; ask your provider"),
    "snapshot-exists": phrase("the VM already has a snapshot with this name"),
    "snapshot-unsupported": phrase("this VM cannot have snapshots; use a backup"),
    "too-many-devices": phrase("the VM cannot have more network interfaces"),
    "vm-ambiguous": phrase("several of your VMs have this name; use the ID"),
    "vm-busy": phrase("the VM is busy with another change; try again when that has ended"),
    "vm-doomed": phrase("the VM is being deleted"),
    "vm-has-snapshots": phrase("the snapshots of the VM prevent this; delete those that you do not need"),
    "vm-hibernated": phrase("the VM is hibernated; start it first, or discard its saved memory"),
    "vm-not-hibernated": phrase("the VM has no saved memory"),
    "vm-paused": phrase("the VM is paused; resume it first, or ask your provider"),
    "vm-off": phrase("the VM is off; start it first"),
    "vm-running": phrase("the VM has to be off for this; shut it down first"),
    "vm-delete-protected": phrase("the VM is protected against deletion; contact your provider"),
    "vm-suspended": phrase("the VM is suspended; contact your provider"),
    _NO_CAPACITY.code: _NO_CAPACITY.cause,
    "backup-missing": phrase("there is no such backup"),
    "forward-missing": phrase("there is no such port forward"),
    "image-missing": phrase("there is no such image"),
    "network-missing": phrase("there is no such network"),
    "operation-missing": phrase("there is no such operation"),
    "plan-missing": phrase("there is no such plan"),
    "project-missing": phrase("there is no such project"),
    "snapshot-missing": phrase("there is no such snapshot"),
    "ssh-key-missing": phrase("there is no such SSH key"),
    "vm-missing": phrase("there is no such VM"),
    "vpc-missing": phrase("there is no such VPC"),
}
# These codes alone would tell how the cluster is built, or what its operators do.
_OTHER_CODES: Final = {
    "memory-short": _NO_CAPACITY.code,
    "host-device-short": _NO_CAPACITY.code,
    "numa-node-full": _NO_CAPACITY.code,
    "outside-location": _NO_CAPACITY.code,
    "pool-full": _NO_CAPACITY.code,
    "iso-missing": "image-missing",
    "image-private": "image-missing",
    "vm-backup-missing": "backup-missing",
    "vm-migrating": "vm-busy",
}
_GENERAL: Final = hide_details(Conflict("request-failed", ""))
_ABOUT_NAME: Final = ("name-taken", "network-exists", "snapshot-exists")


def provider_only() -> Forbidden:
    """Return the error for a request that tenants cannot make."""
    return Forbidden("provider-only", phrase("only your provider can do this"))


def for_tenant(problem: Problem) -> Problem:
    """Return an error as a tenant may see it. Its HTTP status stays."""
    if isinstance(problem, NotLicensed):  # even the family would tell of the provider's licences
        return provider_only()
    if problem.code in SAFE_CODES:
        # A value is also invalid if it is too large for the node or the pool, as more vCPUs than the host has.
        if problem.detail_message and problem.detail_message.values.keys() & {"node", "pool"}:
            return type(problem)(_NO_CAPACITY.code, _NO_CAPACITY.cause)
        if "girginosvm " in problem.hint or "--" in problem.hint:  # tenants have no command line
            problem.set_hint("")
        return problem
    code = _OTHER_CODES.get(problem.code, problem.code)
    if code not in _SENTENCES:
        return hide_details(problem)
    pointers = [error.pointer for error in problem.field_errors if code.endswith("-missing")]
    errors = tuple(field_error(each, _SENTENCES[code]) for each in (["/name"] if code in _ABOUT_NAME else pointers))
    return type(problem)(code, _SENTENCES[code], errors=errors, retry_after_s=problem.retry_after_s)


def failure_for_tenant(stored_code: str) -> ErrorInfo:
    """Return why an operation has failed, as a tenant may see it. Only the code is used: the text is the host's."""
    shown = for_tenant(Conflict(stored_code, "")) if stored_code not in SAFE_CODES else _GENERAL
    return ErrorInfo(shown.code, shown.detail, shown.detail_message)
