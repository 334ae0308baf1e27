"""Answers `node upgrade`, `node reboot` and `node poweroff`, and reads the output of dnf or apt."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.records import last_pass
from girginosvm.features.administration.host_packages.handlers import show_packages
from girginosvm.features.administration.host_packages.requests import ShowPackages
from girginosvm.features.administration.host_packages.upgrade_forecast import UpgradeForecast
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions
from girginosvm.features.administration.host_run.records import find_run, find_turn
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.administration.host_run.requests import (
    PowerOffHost,
    RebootHost,
    ShowUpgradeOutput,
    UpgradeHosts,
)
from girginosvm.features.administration.host_run.responses import HostRunPlan, UpgradeOutput
from girginosvm.features.administration.host_run.start import begin
from girginosvm.features.administration.host_run.start_time import parse_start_ms
from girginosvm.features.administration.host_run.upgrade import possible_job_ids
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.safeguard.service import available_safeguards, is_safeguard_on
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since


def _refuse_exclusions(reader: Reader) -> None:
    detail = phrase("packages can be excluded only after girginosvm has been updated on all nodes")
    raise Conflict("level-low", detail, hint="girginosvm status")


@since(level=5, before=_refuse_exclusions)
def _require_exclusions(reader: Reader) -> None:
    """Raise Conflict while a host may have an earlier release, which would install what is excluded."""


def _ends_with_test(reader: Reader, *, wish: bool | None) -> bool:
    """Return whether an upgrade ends with the test. Without an earlier pass, it does so only on request."""
    if wish is None:
        return is_safeguard_on(reader, "upgrade-test") and last_pass(reader) is not None
    if wish and "upgrade-test" not in available_safeguards(reader):
        detail = phrase(
            "an upgrade of hosts can end with the acceptance test only after girginosvm has been updated on all nodes"
        )
        raise Conflict("level-low", detail, hint="girginosvm status")
    return wish


async def upgrade_hosts(context: NodeContext, request: UpgradeHosts, actor: Actor) -> HostRunPlan:
    """See ``UpgradeHosts``."""
    if request.all == bool(request.nodes):
        raise Invalid("body-invalid", phrase("either name the nodes to upgrade, or use --all"))
    if request.security and request.reboot_only:
        raise Invalid(
            "body-invalid", phrase("--reboot-only installs nothing, so it cannot be combined with --security")
        )
    if request.exclude:
        await context.read(_require_exclusions)
    test = await context.read(lambda reader: _ends_with_test(reader, wish=request.test))
    options = UpgradeOptions(
        security=request.security, reboot_only=request.reboot_only, exclude=request.exclude, test=test
    )
    now_ms = await context.read(lambda reader: context.log_clock.now_ms(reader.log_time_ms))
    start = StartHostRun(
        kind="upgrade",
        nodes=request.nodes,
        options=msgspec.json.encode(options).decode(),
        leaves_vms=request.stop_unmovable,
        starts_at_ms=parse_start_ms(request.at, now_ms),
    )
    forecast = UpgradeForecast(await show_packages(context, ShowPackages(), actor), options)
    return forecast.add_to(await begin(context, start, dry_run=request.dry_run, forecast=forecast.needs))


async def shut_host_down(context: NodeContext, request: RebootHost | PowerOffHost, _: Actor) -> HostRunPlan:
    """See ``RebootHost`` and ``PowerOffHost``."""
    start = StartHostRun(
        kind="reboot" if isinstance(request, RebootHost) else "poweroff",
        nodes=(request.node,),
        leaves_vms=request.stop_unmovable,
    )
    return await begin(context, start, dry_run=request.dry_run)


async def show_output(context: NodeContext, request: ShowUpgradeOutput, actor: Actor) -> UpgradeOutput:
    """See ``ShowUpgradeOutput``."""
    if request.node != context.node:
        return await ask_node(context, request.node, request, actor, UpgradeOutput)
    run, turn = await context.read(lambda reader: (find_run(reader), find_turn(reader, context.node)))
    lines: list[str] = []
    if run and turn:
        for job in possible_job_ids(run, turn):
            if result := await context.packages.result(job):
                lines += result.output.splitlines()
    return UpgradeOutput(node=context.node_name, lines=lines)


HANDLERS: Final[dict[type, Any]] = {
    UpgradeHosts: upgrade_hosts,
    RebootHost: shut_host_down,
    PowerOffHost: shut_host_down,
    ShowUpgradeOutput: show_output,
}
