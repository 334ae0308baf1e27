"""The preflight check of a new password, which the log has only as a hash."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.features.access.auth import passwords
from girginosvm.features.access.auth.commands import SetPassword
from girginosvm.features.access.auth.records import find_account_by_id
from girginosvm.features.shared.context import NodeContext


async def check_new_password(context: NodeContext, command: SetPassword, _: Actor) -> Command:
    """Refuse a password that is the account's own e-mail address."""
    account = await context.read(lambda reader: find_account_by_id(reader, command.user))
    passwords.check(command.password, account.email if account else "")
    return command


HANDLERS: Final[dict[Any, Any]] = {SetPassword: check_new_password}
