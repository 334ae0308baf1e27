"""Looks an image up at its distribution, for `image pull` without a mirror, and shows the built-in list."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Literal

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Forbidden, Invalid, Problem
from girginosvm.core.settings import Settings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.processors import level_name
from girginosvm.features.cluster.processor.overview import default_level
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.distribution_commands import RecordDistributionImage, require_pullable
from girginosvm.features.storage.image.distributions import (
    DISTRIBUTIONS,
    Distribution,
    DistributionImage,
    DistributionImages,
    ListDistributions,
    for_processor,
)
from girginosvm.hypervisor.storage.distributions import checksums, client
from girginosvm.hypervisor.storage.distributions.internet import Internet, internet_of
from girginosvm.hypervisor.storage.url_download import download_failed

# A node without internet often gets no answer at all, not even from its name server.
ANSWER_WITHIN_S: Final = 8


def _other_ways() -> Message:
    return phrase(
        "upload an image, from a file or a URL that your computer can read, or set up a mirror: "
        "girginosvm image upload NAME --file FILE"
    )


def _hint_for_unlisted(name: str) -> Message:
    import difflib  # only for a mistake

    if similar := difflib.get_close_matches(name.lower(), DISTRIBUTIONS, n=1):
        return phrase("did you mean {name}? If not, {other_ways}", name=similar[0], other_ways=_other_ways())
    return _other_ways()


def require_allowed(settings: Settings) -> None:
    """Raise Invalid ``mirror-missing`` if the settings keep this node from the servers of the distributions."""
    if not settings.distribution_images:
        detail = phrase(
            "no image mirror is set on this node, and its setting distribution_images forbids other downloads"
        )
        raise Invalid("mirror-missing", detail, hint=_other_ways())


async def resolve_distribution(context: NodeContext, name: str, actor: Actor) -> RecordDistributionImage:
    """Return the command that records the newest image of a distribution. No server is asked before all checks pass."""
    require_allowed(context.settings)
    if not await context.read(lambda reader: reader.has_table("image_detail")):
        detail = phrase(
            "no image mirror is set on this node, and downloads from the distributions need feature level 4"
        )
        raise Invalid("mirror-missing", detail, hint=_other_ways())
    listed = DISTRIBUTIONS.get(name.lower())
    if listed is None:
        detail = phrase(
            "no image mirror is set on this node, and the built-in list has no image {name}; it has {names}",
            name=name,
            names=", ".join(DISTRIBUTIONS),
        )
        raise Invalid("mirror-missing", detail, hint=_hint_for_unlisted(name))
    if actor.role is not Role.ADMIN:
        detail = phrase("only administrators may let a node download from the servers of a distribution")
        raise Forbidden("source-forbidden", detail, hint=_other_ways())
    await context.read(lambda reader: require_pullable(reader, listed.name))
    entry = for_processor(listed, await context.read(default_level))
    try:
        return await _look_up(internet_of(context.settings), entry, context.node)
    except Problem as problem:
        problem.set_hint(_other_ways())
        raise


async def _look_up(internet: Internet, entry: Distribution, node: str) -> RecordDistributionImage:
    text = await _ask(client.read_checksums, internet, entry.checksums_url)
    checksum = checksums.find_checksum(text, entry.file)
    if not checksum:
        raise download_failed(entry.checksums_url, phrase("it has no single checksum for {file}", file=entry.file))
    version = checksums.find_build(text, checksum) or entry.release
    return RecordDistributionImage(
        name=entry.name,
        node=node,
        source=entry.url,
        checksum=checksum,
        size_bytes=await _ask(client.image_size, internet, entry.url),
        version=f"{version} (x86-64-v2)" if "x86_64_v2" in entry.file else version,
        firmware=entry.firmware,
        login=entry.login,
    )


async def _ask[T](question: Callable[[Internet, str], T], internet: Internet, url: str) -> T:
    try:
        return await asyncio.wait_for(asyncio.to_thread(question, internet, url), ANSWER_WITHIN_S)
    except TimeoutError:
        raise client.unreachable(url, phrase("no answer within {seconds} s", seconds=ANSWER_WITHIN_S)) from None


async def list_distributions(context: NodeContext, request: ListDistributions, actor: Actor) -> DistributionImages:
    """See ``ListDistributions``."""
    level, settings = await context.read(default_level), context.settings
    items = [
        DistributionImage(
            name=entry.name,
            title=entry.title,
            login=entry.login,
            firmware=entry.firmware,
            cpu_level=level_name(entry.cpu_level),
            boots=not 0 < level < entry.cpu_level,
            url=entry.url,
        )
        for entry in (for_processor(listed, level) for listed in DISTRIBUTIONS.values())
    ]
    state: Literal["on", "off"] = "on" if settings.distribution_images else "off"
    return DistributionImages(items, "mirror" if settings.image_mirror else state)
