"""Offers on a terminal to discard the saved memory of a hibernated VM, when that memory prevents a change."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote

from girginosvm.cli.client import Client, new_idempotency_key
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import confirmation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError

_NAME: Final = re.compile(r"vm hibernate (\S+) --discard-memory")


def discard_if_confirmed(invocation: Invocation, refusal: CliError, client: Client, console: Console) -> None:
    """Discard the memory that ``refusal`` is about, so that the command can be sent again. Raises CliError otherwise.

    ``--yes`` does not answer this question. A request with the user's own key would only get the same refusal again.
    """
    named = _NAME.search(refusal.hint)
    if named is None or invocation.options._key or not confirmation.can_ask(console):
        raise refusal
    # The VM of the command may be given with its project, or by its ID.
    given = invocation.values.get("vm")
    vm = client.get(f"/v1/vms/{quote(str(given or named[1]), safe='')}").value
    if vm["name"] != named[1] or vm["state"] != "hibernated":
        raise refusal
    console.print_message(refusal.detail)
    try:
        confirmation.require_yes("Discard the memory? For the guest, that is like a power failure.", console)
    except CliError:
        raise refusal from None
    client.send("POST", f"/v1/vms/{vm['id']}/hibernate", {"discard_memory": True}, new_idempotency_key())
