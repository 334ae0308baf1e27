"""Finds the ISO image with the virtio drivers, which a Windows VM gets in its second drive."""

from typing import Final

from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.features.storage.image.ownership import require_usable_in
from girginosvm.features.storage.image.records import find_image_by_name
from girginosvm.features.storage.image.service import get_ready_image
from girginosvm.state.records import Database

_NAME: Final = "virtio-win"


def find_driver_iso(db: Database, project: str) -> str:
    """Return the ID of the image, or an empty text if there is none that the project can use now."""
    image = find_image_by_name(db, _NAME)
    if image is None or not image.is_iso:
        return ""
    try:
        require_usable_in(db, image.id, project)
        return get_ready_image(db, image.id).id
    except Conflict, Unavailable:
        return ""
