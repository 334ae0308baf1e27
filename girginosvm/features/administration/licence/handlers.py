"""Checks that a licence is for this cluster. The database does not have the cluster's ID, so ``apply`` cannot."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.licence import service
from girginosvm.features.administration.licence.commands import SetLicence, verified_terms
from girginosvm.features.shared.context import NodeContext


async def check_cluster(context: NodeContext, command: SetLicence, actor: Actor) -> SetLicence:
    """Raise Invalid ``licence-foreign`` for the licence of another cluster."""
    if command.remove:
        return command
    terms = verified_terms(await context.read(service.vendor_key), command.document)
    if terms.cluster != context.cluster:
        detail = phrase(
            "the licence is for the cluster {other}, but this one is {own}", other=terms.cluster, own=context.cluster
        )
        raise Invalid("licence-foreign", detail, hint=phrase("ask the vendor for a licence with this cluster's ID"))
    return command


HANDLERS: Final[dict[type, object]] = {SetLicence: check_cluster}
