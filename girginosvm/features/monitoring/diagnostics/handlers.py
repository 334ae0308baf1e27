"""Answers the request for a support bundle."""

from __future__ import annotations

import asyncio
import os
import tempfile
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import own_command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.monitoring.diagnostics.support_bundle import DownloadSupportBundle
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.process import run

_BUNDLE_TIMEOUT_S: Final = 280


async def collect_bundle(context: NodeContext, request: DownloadSupportBundle, actor: Actor) -> Attachment:
    """Run `doctor bundle` as a child process, so that both ways give the same parts and remove the same secrets."""
    settings = context.settings
    with tempfile.TemporaryDirectory(prefix="girginosvm-bundle-") as directory:
        path = Path(directory, "bundle.tar.gz")
        node_options = ("--root", settings.root, "--socket", str(settings.runtime_path("agent.sock")))
        command = own_command("doctor", "bundle", "--file", str(path), *node_options)
        result = await run(*command, timeout_s=_BUNDLE_TIMEOUT_S, ends_with_us=True, environment=os.environ)
        if result.code:
            detail = phrase("the node cannot collect the support bundle: {reason}", reason=result.err.strip()[-300:])
            raise HostError("bundle-not-written", detail, hint=phrase("run this on the node: girginosvm doctor bundle"))
        content = await asyncio.to_thread(path.read_bytes)

    async def chunks() -> AsyncIterator[bytes]:
        yield content

    async def close() -> None:
        """Nothing is open any more."""

    node = await context.read(lambda reader: node_name(reader, context.node))
    name = f"girginosvm-{node}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar.gz"
    return Attachment(name, len(content), chunks(), close)


HANDLERS: Final[dict[type, Any]] = {DownloadSupportBundle: collect_bundle}
