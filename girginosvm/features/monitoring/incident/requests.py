"""The request for the present incident. The agent answers it, since it asks hosts."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.monitoring.incident.responses import Incident


@action(
    "GET /v1/incident",
    cli="incident",
    permission="diagnostics.read",
    summary="Show what is down, frozen or restarted, and what to do next",
    response=Incident,
    examples=("girginosvm status --incident", "girginosvm status --incident --limit 1000 -f json"),
)
class ShowIncident(AgentRequest, frozen=True, kw_only=True):
    """An incident lasts while a node, the quorum or a storage pool is lost. This command changes nothing, and works
    even without a quorum: it then asks this host and the members that still answer. If no host reports on a VM, the VM
    is shown as `unknown`, with its last known state. For a day after an incident, the command says what remains to be
    done.
    """

    limit: Annotated[
        int, field("How many VMs to list, the most urgent first. The counts always include all VMs.", ge=0, le=1000)
    ] = 100
