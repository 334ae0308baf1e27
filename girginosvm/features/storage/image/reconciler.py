"""Fetches the images that this node needs, from their source or another node, and deletes the files of deleted ones."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Final

from girginosvm.core.errors import Invalid, Problem, Unavailable
from girginosvm.core.host.host_types import ImageFacts
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.image import service
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.storage.image.distribution_handlers import require_allowed
from girginosvm.features.storage.image.file_users import delete_unused
from girginosvm.features.storage.image.records import Image, details_of
from girginosvm.hypervisor.storage.distributions.client import open_image
from girginosvm.hypervisor.storage.distributions.internet import internet_of
from girginosvm.hypervisor.trial.guest_image import image_file
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# More downloads at once do not make a slow mirror faster, but one that hangs must not block the others.
_MAX_PULLS: Final = 2


class _DeletedImage(Record, frozen=True, kw_only=True):
    id: str
    format: str


class _WantedImage(Image, frozen=True, kw_only=True):
    """An image that this node has to fetch."""

    reported_problem: str  # why the last attempt failed
    vms: str | None  # the IDs of the VMs that wait for it, separated by spaces
    is_lost: bool  # no node and no mirror has it, and that was reported


async def _write_built_in(target: Path, offset: int) -> None:
    await asyncio.to_thread(target.write_bytes, image_file())


class ImageReconciler:
    """Fetches and deletes the image files of this node.

    Each image has a task of its own, so that a download delays no deletion, not even that of the same image.
    """

    name = "image"
    watched_tables = ("image", "image_copy", "image_gone", *own_vms("vm_disk"))
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._pulls = asyncio.Semaphore(_MAX_PULLS)
        self._copies = asyncio.Semaphore(_MAX_PULLS)  # VMs wait for these, so slow mirrors must not delay them
        self._pulling: set[str] = set()
        self._waiting: dict[str, list[str]] = {}  # ids of VMs on this node, by the image that they wait for

    async def remove_leftovers(self) -> None:
        """Delete unfinished files that no row names. Called once at the start, before new files can arrive.

        Rows that an earlier run of this process has proposed are in the database by now, because the log has answered
        this one already. The part that a failed download has left stays, and the next attempt continues with it.
        """
        keep = await self._context.read(partial(service.known_images, node=self._context.node))
        for path in await self._context.host.images.remove_leftovers(self._context.image_path(""), keep):
            self._context.log.info("image.leftover-deleted", path=path)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Deletions come first, because they free space."""
        active = queue.active()  # first: the rows of these may be older than the end of their task
        deleted, wanted = await self._context.read(self._load_rows)
        for file in deleted:
            if file.id not in active:
                queue.submit(file.id, partial(self._delete_file, file))
            elif file.id in self._pulling:
                queue.cancel(file.id)
        for image in wanted:
            self._waiting[image.id] = (image.vms or "").split()
            if image.is_lost:
                queue.cancel(image.id)
            elif image.id not in active:
                queue.submit(image.id, partial(self._fetch, image))
        return None

    async def _delete_file(self, image: _DeletedImage) -> None:
        if image not in (await read_after_own_entry(self._context, self._load_rows))[0]:
            return
        await delete_unused(self._context, self._context.image_path(service.file_name(image.id, image.format)))
        await self._context.propose(ReportImage(image=image.id, node=self._context.node, state="gone"))

    def _load_rows(self, reader: Reader) -> tuple[list[_DeletedImage], list[_WantedImage]]:
        """Return the deleted images whose files are still here, and the images to fetch."""
        deleted = reader.load(
            _DeletedImage, "SELECT * FROM image_gone WHERE node = ? ORDER BY id", (self._context.node,)
        )
        wanted = reader.load(
            _WantedImage,
            "SELECT image.*, c.problem AS reported_problem, c.problem <> '' AND image.source = ? "
            "AND NOT EXISTS (SELECT 1 FROM image_copy WHERE image = c.image AND state = 'ready') AS is_lost, "
            "(SELECT group_concat(vm.id, ' ') FROM vm JOIN vm_disk ON vm_disk.vm = vm.id "
            "WHERE vm_disk.image = image.id AND vm.node = c.node) AS vms "
            "FROM image_copy c JOIN image ON image.id = c.image WHERE c.node = ? AND c.state = 'wanted' "
            "AND (image.state = 'ready' OR image.state = 'pulling' AND image.node = c.node) "
            "ORDER BY image.created_index, image.id",
            (service.UPLOADED, self._context.node),
        )
        return deleted, wanted

    async def _fetch(self, image: _WantedImage) -> None:
        self._pulling.add(image.id)
        try:
            async with self._pulls if image.state == "pulling" else self._copies:
                await (self._pull(image) if image.state == "pulling" else self._copy(image))
        finally:
            self._pulling.discard(image.id)
            for subject in (image.id, *self._waiting.pop(image.id, ())):
                self._context.progress.pop(subject, None)

    async def _pull(self, image: Image) -> None:
        """Download a new image. An error ends the operation, and the user can request it again."""
        checksum = (await self._context.read(partial(details_of, image=image.id))).checksum
        try:
            facts = await (self._from_distribution(image, checksum) if checksum else self._from_source(image))
        except Problem as problem:
            await self._report(image, problem)
        else:
            await self._report(image, None, virtual_bytes=facts.virtual_bytes, sha256=facts.sha256)

    async def _copy(self, image: _WantedImage) -> None:
        """Get this node's copy of an image from another node, or from the mirror when no node has it any more. An error
        is reported once, and the copy is retried after the queue's pause."""
        try:
            await self._fetch_from_nodes(image)
        except Problem as problem:
            if problem.detail[:1000] != image.reported_problem:
                await self._report(image, problem)
            raise
        await self._report(image, None)

    async def _fetch_from_nodes(self, image: Image) -> ImageFacts:
        def nodes_with_copy(reader: Reader) -> list[str]:
            sql = "SELECT node FROM image_copy WHERE image = ? AND node <> ? AND state = 'ready' ORDER BY node"
            return reader.column(sql, (image.id, self._context.node))

        problem: Problem = Unavailable(
            "image-nowhere", phrase("no other node has image {image}", image=image.name), retry_after_s=60
        )
        for node in await self._context.read(nodes_with_copy):
            try:
                return await self._from_node(image, node)
            except Problem as error:
                problem = error
        if image.source == service.UPLOADED:
            raise problem
        return await self._from_source(image)

    async def _from_node(self, image: Image, node: str) -> ImageFacts:
        def on_progress(received: int) -> None:
            if received > image.size_bytes:
                raise Invalid(
                    "image-checksum",
                    phrase("received more than the expected {size_bytes} bytes", size_bytes=f"{image.size_bytes:,}"),
                )
            self._set_progress(image, received, image.size_bytes)

        async def fetch(target: Path, offset: int) -> None:
            await self._context.peers.fetch_image(node, image.id, target, offset, on_progress)

        self._context.log.info("image.copy", image=image.name, node=node)
        return await self._context.host.images.receive(
            fetch, self._target(image), sha256=image.sha256, size_bytes=image.size_bytes
        )

    async def _from_source(self, image: Image) -> ImageFacts:
        if image.source == service.BUILT_IN:
            return await self._context.host.images.receive(
                _write_built_in, self._target(image), sha256=image.sha256, size_bytes=image.size_bytes
            )
        self._context.log.info("image.pull", image=image.name, source=image.source)
        return await self._context.host.images.ensure(
            image.source,
            self._target(image),
            sha256=image.sha256,
            size_bytes=image.size_bytes,
            progress=partial(self._set_progress, image),
        )

    async def _from_distribution(self, image: Image, checksum: str) -> ImageFacts:
        require_allowed(self._context.settings)
        self._context.log.info("image.pull", image=image.name, source=image.origin)
        return await self._context.host.images.ensure(
            image.origin,
            self._target(image),
            sha256=checksum,
            size_bytes=image.size_bytes,
            progress=partial(self._set_progress, image),
            open_source=partial(open_image, internet_of(self._context.settings)),
        )

    def _target(self, image: Image) -> Path:
        return self._context.image_path(service.file_name(image.id, image.format))

    def _set_progress(self, image: Image, done: int, total: int) -> None:
        """Set the progress of the image, and of the VMs that wait for it."""
        for subject in (image.id, *self._waiting.get(image.id, ())):
            self._context.progress[subject] = done * 100 // total if total else 0

    async def _report(self, image: Image, problem: Problem | None, *, virtual_bytes: int = 0, sha256: str = "") -> None:
        await self._context.propose(
            ReportImage(
                image=image.id,
                node=self._context.node,
                state="failed" if problem else "ready",
                virtual_bytes=virtual_bytes,
                sha256=sha256,
                problem_code=problem.code if problem else "",
                problem=problem.detail[:1000] if problem else "",
                problem_message=problem.reported_message if problem else None,
            )
        )
