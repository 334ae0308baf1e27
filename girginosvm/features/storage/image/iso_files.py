"""The report that makes an image of a file in a node's ``iso`` directory, and deletes it when the file is gone."""

import re
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.image import local_images
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.image.local_images import ImageFile
from girginosvm.features.storage.image.ownership import rename
from girginosvm.features.storage.image.records import Image, find_image
from girginosvm.features.storage.image.service import request_copy
from girginosvm.state import removals
from girginosvm.state.tx import Tx

_TO_ASCII: Final = str.maketrans("\u0131çğöşüİÇĞÖŞÜ", "icgosuICGOSU")


def image_name(file: str) -> str:
    """Return the name for the image of a file: without ``.iso``, and with dashes for what a name cannot have."""
    name = re.sub(r"[^A-Za-z0-9._]+", "-", file.rpartition(".")[0].translate(_TO_ASCII))
    return name[: local_images.MAX_NAME_CHARS].strip("._-") or "iso"


@action(
    "POST /v1/nodes/{node}/iso-files/report",
    permission="image.report",
    summary="Report a file in the iso directory of a node",
    audit="report the ISO file {file}",
    response=dict[str, str],
    levels=(3,),
)
class ReportIsoFile(Command, frozen=True, kw_only=True):
    """A report without ``image`` and ``problem`` means that the file was deleted. After a problem, the file keeps its
    earlier image.
    """

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    file: Annotated[str, field("Name of the file.", max_length=1024)]
    stamp: Annotated[
        str, field("A value that changes when the file changes; empty: read the file again.", max_length=100)
    ] = ""
    image: Annotated[ImageFile | None, field("The image that the node has made from the file.")] = None
    problem: Annotated[str, field("Why it cannot be used.", max_length=1000)] = ""
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "iso files", self.sequence)
        key = (self.node, self.file)
        image = tx.value("SELECT image FROM iso_file WHERE node = ? AND file = ?", key) or ""
        tx.execute("DELETE FROM iso_file WHERE node = ? AND file = ?", key)
        if self.problem:
            text = event_text(
                "image.file-refused", file=self.file, node=nodes.node_name(tx, self.node), why=self.problem
            )
            tx.event("image.file-refused", "node", self.node, text)
        elif self.image is not None:
            image = self._replace(tx, find_image(tx, image), self.image)
        else:
            _retire(tx, find_image(tx, image), frees_name=False)
            return {}
        tx.insert("iso_file", node=self.node, file=self.file, stamp=self.stamp, image=image, problem=self.problem)
        return {"image": image}

    def _replace(self, tx: Tx, old: Image | None, file: ImageFile) -> str:
        """Return the image of the file. Nodes that have the same file under the same name share one."""
        origin, name = f"iso:{self.file}", image_name(self.file)
        same: str | None = tx.value(
            "SELECT id FROM image WHERE origin = ? AND sha256 = ? "
            "AND EXISTS (SELECT 1 FROM image_copy WHERE image = image.id AND state = 'ready') ORDER BY id LIMIT 1",
            (origin, file.sha256),
        )
        if old is not None and old.id != same:
            name = old.name
            _retire(tx, old, frees_name=same is None)
        if same is not None:
            local_images.discard_file(tx, file.id, self.node)
            request_copy(tx, same, self.node)
            return same
        customer = old.customer if old else ""
        name = local_images.add_image(tx, file, self.node, name=name, origin=origin, customer=customer, is_iso=True)
        tx.event("image.ready", "image", file.id, event_text("image.ready.unsigned", name=name, source=origin))
        return file.id


def _retire(tx: Tx, image: Image | None, *, frees_name: bool) -> None:
    """Delete the image of a file that is gone or replaced, unless a VM or the file of another node still needs it."""
    if image is None:
        return
    if not removals.find_obstacle(tx, tx.holdings, "image", image.id):
        RemoveImage(image=image.id).apply(tx)
    elif frees_name:
        rename(tx, image, local_images.free_name(tx, f"{image.name[: local_images.MAX_NAME_CHARS - 4]}-old"))
