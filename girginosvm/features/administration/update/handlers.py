"""Looks for releases, verifies them, and begins an update."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm import __version__
from girginosvm.core.access import Actor
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import Conflict, Invalid, NoQuorum, NotFound, SafetyCheckFailed
from girginosvm.core.host.platform import NAMES, reported_platform
from girginosvm.core.host.release_types import ListedRelease, is_newer, package_version, version_key
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.update import bundles, mirror, plan, requests, responses, service
from girginosvm.features.administration.update.commands import RollBackUpdate, SetUpdateMirror
from girginosvm.features.administration.update.facts import load_facts
from girginosvm.features.administration.update.records import find_update, installed_releases, mirror_url
from girginosvm.features.administration.update.reports import AdvanceUpdate, StartUpdate
from girginosvm.features.replication.downtime.quorum import names
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.state.reader import Reader

_NO_MIRROR_HINT: Final = phrase(
    "girginosvm update mirror set URL; or use a file: girginosvm update apply --file BUNDLE"
)


async def _installed(context: NodeContext) -> dict[str, str]:
    """Return the release of each node, as RPM writes it."""
    own = await context.releases.installed()
    named = await context.read(installed_releases) | {context.node: own.version if own else __version__}
    return {node: package_version(name) for node, name in named.items()}


async def check_for_update(context: NodeContext, request: requests.CheckForUpdate, _: Actor) -> responses.UpdateCheck:
    """See ``CheckForUpdate``."""
    installed, url = (await _installed(context)).values(), await context.read(mirror_url)
    oldest = min(installed, key=version_key)
    if not url:
        return responses.UpdateCheck(installed=oldest, mirror="")
    listed = await mirror.read_list(context, url)
    newer = [release for release in listed.releases if _refusal(release.version, installed) is None]
    return responses.UpdateCheck(
        installed=oldest,
        mirror=url,
        available=newer[0].version if newer else "",
        list_expires_at=rfc3339(listed.expires_ms),
        newer_releases=[
            responses.OfferedRelease(release=release.version, size_bytes=release.size_bytes, sha256=release.sha256)
            for release in newer
        ],
    )


def _refusal(release: str, installed: Collection[str]) -> Conflict | SafetyCheckFailed | None:
    """Return the error unless a release is newer than that of some node, and older than that of none."""
    newest = max(installed, key=version_key)
    if is_newer(newest, release):
        return SafetyCheckFailed(
            "release-older",
            phrase(
                "release {release} is older than the installed release {installed}", release=release, installed=newest
            ),
            hint=phrase("to undo an update that is not confirmed yet: girginosvm update rollback"),
        )
    if not any(is_newer(release, version) for version in installed):
        return service.installed_error(release)
    return None


async def _choose_listed(context: NodeContext, url: str, wanted: str) -> ListedRelease:
    if not url:
        raise Conflict("update-no-mirror", phrase("no mirror of releases is set"), hint=_NO_MIRROR_HINT)
    wanted = wanted.strip().lower().removeprefix("v")
    for release in (await mirror.read_list(context, url)).releases:
        if wanted in ("", release.version):
            return release
    detail = phrase("the mirror has no release {release}", release=wanted) if wanted else phrase("the mirror is empty")
    raise NotFound("release-missing", detail, hint="girginosvm update check")


async def _describe_release(
    context: NodeContext, request: requests.ApplyUpdate, oldest: str
) -> tuple[StartUpdate, tuple[str, ...]]:
    """Return the entry that begins the update, and the platforms of its bundle if they are known."""
    if request.bundle and request.release:
        raise Invalid("update-two-sources", phrase("name either a release on the mirror or a file, not both"))
    if request.bundle:
        if (bundle := await bundles.find(context, request.bundle)) is None:
            detail = phrase("node {name} has no such bundle; upload it to this node first", name=context.node_name)
            raise NotFound("release-missing", detail, hint="girginosvm update apply --file BUNDLE")
        release, sha256, size_bytes, source = bundle.version, bundle.sha256, bundle.size_bytes, ""
        platforms = bundle.platforms
    else:
        url = await context.read(mirror_url)
        listed = await _choose_listed(context, url, request.release)
        release, sha256, size_bytes = listed.version, listed.sha256, listed.size_bytes
        source, platforms = mirror.file_url(url, listed.file), listed.platforms
    start = StartUpdate(
        from_release=oldest,
        to_release=release,
        sha256=sha256,
        size_bytes=size_bytes,
        url=source,
        backup_to=request.destination,
        is_forced=request.force,
        is_held=request.hold,
    )
    return start, platforms


def _require_packages(reader: Reader, nodes: Sequence[plan.NodeFacts], platforms: Collection[str]) -> None:
    """Raise if the bundle lacks the package of a node. A witness reports no system, so its own check finds that."""
    systems: dict[str, str] = reader.mapping("SELECT id, os FROM node")
    for platform in NAMES:
        lacking = [node for node in nodes if reported_platform(systems.get(node.id, "")) == platform]
        if lacking and platforms and platform not in platforms:
            raise SafetyCheckFailed(
                "release-platform",
                phrase(
                    "the bundle has no package for {system}, which these nodes have: {names}",
                    system=NAMES[platform].title,
                    names=names(lacking),
                ),
                hint=phrase("use a bundle with the RPM and the deb, as make bundle writes it"),
            )


async def apply_update(context: NodeContext, request: requests.ApplyUpdate, _: Actor) -> responses.UpdatePlan:
    """See ``ApplyUpdate``."""
    try:
        await context.read(service.require_no_update)
    except Conflict as conflict:
        if request.dry_run or conflict.code != "update-running":
            raise
        return await _repeat_answer(context)
    installed = await _installed(context)
    start, platforms = await _describe_release(context, request, min(installed.values(), key=version_key))
    if refusal := _refusal(start.to_release, installed.values()):
        raise refusal
    view = await context.control.view()
    facts = await context.read(
        lambda reader: load_facts(reader, None, view, now_ms=context.log_clock.now_ms(reader.log_time_ms))
    )
    if not (view.leader and facts.nodes):
        raise NoQuorum("no-leader", phrase("no update can begin without a leader"), hint="girginosvm status --quorum")
    outdated = [node for node in facts.nodes if installed.get(node.id) != start.to_release]
    await context.read(lambda reader: _require_packages(reader, outdated, platforms))
    for node in outdated:
        if node.is_reachable and (why := plan.quorum_obstacle(node, facts.nodes)):
            raise SafetyCheckFailed("update-costs-quorum", why, hint="girginosvm status --quorum")
    if not request.force and (findings := await context.control.critical_findings()):
        raise unhealthy_error(findings)
    if request.dry_run and start.url and await bundles.find(context, start.sha256) is None:
        await bundles.receive(context, mirror.download(start.url), sha256=start.sha256, max_bytes=start.size_bytes)
    notes = _notes(outdated, facts)
    return responses.UpdatePlan(
        id="" if request.dry_run else (await propose_as_user(start))["update"],
        from_release=start.from_release,
        to_release=start.to_release,
        sha256=start.sha256,
        size_bytes=start.size_bytes,
        notes=[note.text for note in notes],
        notes_said=notes,
        turns=[
            responses.PlannedTurn(
                name=node.name,
                role="leader" if node.id == view.leader else "voter" if node.is_voter else "observer",
                release=installed.get(node.id, ""),
            )
            for node in plan.in_order(outdated, view.leader)
        ],
    )


async def _repeat_answer(context: NodeContext) -> responses.UpdatePlan:
    """Answer a request whose idempotency key has begun the present update. The log refuses every other one."""
    update = await context.read(service.require_last_update)
    bundle: dict[str, Any] = {"to_release": update.to_release, "sha256": update.sha256, "size_bytes": update.size_bytes}
    started = await propose_as_user(StartUpdate(from_release=update.to_release, **bundle))
    return responses.UpdatePlan(
        id=started["update"], from_release=update.from_release, notes=[], notes_said=[], turns=[], **bundle
    )


def unhealthy_error(findings: list[Message]) -> SafetyCheckFailed:
    """Return the error for the critical findings of `doctor`."""
    return SafetyCheckFailed(
        "update-unhealthy",
        phrase("doctor has critical findings: {findings}", findings=clauses(findings[:3])),
        hint=phrase("correct what girginosvm doctor shows; if the new release is the remedy, add --force"),
    )


def _notes(outdated: list[plan.NodeFacts], facts: plan.Facts) -> list[Message]:
    notes = []
    if sum(node.is_voter for node in facts.nodes) < 3:
        notes.append(phrase("with fewer than three voting nodes, changes pause while one restarts; VMs keep running"))
    if absent := [node for node in outdated if not node.is_reachable]:
        notes.append(
            phrase("these nodes are unreachable, and are updated when they return: {names}", names=names(absent))
        )
    obstacles = (
        plan.protection_obstacle(facts),
        *(plan.obstacle(node, facts) for node in outdated if node.is_reachable),
    )
    return notes + [phrase("the run may have to wait: {reason}", reason=why) for why in obstacles if why][:3]


async def keep_upload(context: NodeContext, file: Path) -> responses.UploadedBundle:
    """Verify an uploaded file, and keep it in place of earlier uploads."""
    bundle = await bundles.keep(context, file)
    update = await context.read(find_update)
    bundles.remove_others(context.settings, (bundle.sha256, update.sha256 if update else ""))
    return responses.UploadedBundle(bundle=bundle.sha256, release=bundle.version, size_bytes=bundle.size_bytes)


async def send_bundle(context: NodeContext, request: requests.SendBundle, _: Actor) -> Attachment:
    """See ``SendBundle``."""
    path = bundles.path_of(context.settings, request.bundle)
    try:
        size_bytes = path.stat().st_size
    except FileNotFoundError:
        raise NotFound("release-missing", phrase("node {name} has no such bundle", name=context.node_name)) from None
    chunks = bundles.read_chunks(path)
    return Attachment(path.name, size_bytes, chunks, chunks.aclose)


async def check_mirror_url(context: NodeContext, command: SetUpdateMirror, _: Actor) -> SetUpdateMirror:
    """Return the command with its URL in the one form in which it is stored."""
    return msgspec.structs.replace(command, url=mirror.normalize_url(command.url))


async def reopen_update(context: NodeContext, command: RollBackUpdate, _: Actor) -> RollBackUpdate:
    """Take a confirmation back for a rollback at feature level 3, by a step that each release of that level knows."""

    def step(reader: Reader) -> AdvanceUpdate | None:
        update = find_update(reader)
        if update is None or not service.is_reopened_for_rollback(reader, update):
            return None
        return AdvanceUpdate(update=update.id, revision=update.revision, step="finish")

    if reopening := await context.read(step):
        await context.propose(reopening)
    return command


HANDLERS: Final[dict[type, Any]] = {
    requests.CheckForUpdate: check_for_update,
    requests.ApplyUpdate: apply_update,
    requests.SendBundle: send_bundle,
    SetUpdateMirror: check_mirror_url,
    RollBackUpdate: reopen_update,
}
