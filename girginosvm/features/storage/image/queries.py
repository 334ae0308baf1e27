"""These queries list and show images, with their copies and the numbers of their linked clones."""

from typing import Annotated, Final

from girginosvm.core.action import AgentRequest, ListQuery, Query, action
from girginosvm.core.errors import ErrorInfo, NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_customer
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.image import records
from girginosvm.features.storage.image.responses import Image, ImageCopy, Images, MirrorImages
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader

_SQL: Final = """
SELECT image.*, ifnull(used.vms, 0) AS vms, ifnull(retained.disks, 0) AS retained_disks
FROM image
LEFT JOIN (SELECT image, count(DISTINCT vm) AS vms FROM vm_disk WHERE full_copy = 0 GROUP BY image) used
  ON used.image = image.id
LEFT JOIN (SELECT image, count(*) AS disks FROM disk_kept GROUP BY image) retained ON retained.image = image.id"""
COLUMNS: Final = {
    name: name for name in ("id", "name", "version", "state", "format", "signed", "size_bytes", "vms", "retained_disks")
}


class _ListedImage(records.Image, frozen=True, kw_only=True):
    """A row of ``_SQL``: an image with the numbers of its linked clones."""

    vms: int
    retained_disks: int


class _ListedCopy(records.Copy, frozen=True, kw_only=True):
    node_name: str


def copies_of(reader: Reader, *images: str) -> dict[str, list[ImageCopy]]:
    """Return the copies of these images, by image, in order of the nodes' names."""
    by_image: dict[str, list[ImageCopy]] = {image: [] for image in images}
    marks = ", ".join("?" * len(images))
    for row in reader.load(
        _ListedCopy,
        f"SELECT c.*, ifnull(node.name, c.node) AS node_name FROM image_copy c LEFT JOIN node ON node.id = c.node "
        f"WHERE image IN ({marks}) ORDER BY node_name, c.node, image",
        images,
    ):
        problem = ErrorInfo(row.problem_code, row.problem) if row.problem_code else None
        by_image[row.image].append(ImageCopy(node=row.node_name, state=row.state, problem=problem))
    return by_image


def to_response(reader: Reader, row: _ListedImage, copies: list[ImageCopy]) -> Image:
    owner = find_customer(reader, row.customer) if row.customer else None
    details = records.details_of(reader, row.id)
    return Image(
        id=row.id,
        name=row.name,
        version=row.version,
        state=row.state,
        format=row.format,
        signed=row.signed,
        size_bytes=row.size_bytes,
        virtual_gb=-(-row.virtual_bytes // GIB),
        min_disk_gb=row.min_disk_gb,
        firmware=row.firmware,
        sha256=row.sha256,
        source=row.origin or row.source,
        problem=ErrorInfo(row.problem_code, row.problem) if row.problem_code else None,
        copies=copies,
        created_at=rfc3339(row.created_at_ms),
        vms=row.vms,
        retained_disks=row.retained_disks,
        iso=row.is_iso,
        os=row.os,
        disk_bus=row.disk_bus,
        nic_model=row.nic_model,
        customer=owner.name if owner else row.customer,
        login=details.login,
        distribution=details.distribution,
    )


def find_id(reader: Reader, text: str) -> str | None:
    """Find an image by id or name, or by the name of its ISO file unless nodes have different ones of that name."""
    image = records.find_image(reader, text) or records.find_image_by_name(reader, text)
    if image is not None:
        return image.id
    found = reader.column("SELECT DISTINCT image FROM iso_file WHERE file = ? AND image <> '' ORDER BY image", (text,))
    return found[0] if len(found) == 1 else None


@action("GET /v1/images", cli="image list", permission="image.read", summary="List images", response=Images)
class ListImages(ListQuery, frozen=True, kw_only=True):
    """Images belong to the cluster. Nodes copy them from each other when they need them."""

    def fetch(self, reader: Reader) -> Images:
        rows, cursor = load_page(_ListedImage, reader, _SQL, COLUMNS, self)
        copies = copies_of(reader, *(row.id for row in rows))
        return Images([to_response(reader, row, copies[row.id]) for row in rows], cursor, reader.applied_index)


@action("GET /v1/images/{image}", cli="image show", permission="image.read", summary="Show an image", response=Image)
class ShowImage(Query, frozen=True, kw_only=True):
    """Source, size and checksum of an image, and the nodes that have a copy."""

    etag_rows = (("image", "id"), ("image_copy", "image"), ("image_detail", "image"))
    image: Annotated[NameOrId, field("Image, by name or ID.", resource="image")]

    def fetch(self, reader: Reader) -> Image:
        row = reader.load_one(_ListedImage, f"{_SQL} WHERE image.id = ?", (self.image,))
        if row is None:
            raise NotFound("image-missing", phrase("there is no image {image}", image=self.image))
        return to_response(reader, row, copies_of(reader, self.image)[self.image])


@action(
    "GET /v1/mirror",
    cli="image mirror list",
    permission="image.create",
    summary="List the images that the node's mirror offers",
    response=MirrorImages,
)
class ListMirrorImages(AgentRequest, frozen=True, kw_only=True):
    """These images can be pulled without naming a source. The list is empty if the node's settings name no mirror."""
