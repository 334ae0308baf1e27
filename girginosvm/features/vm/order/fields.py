"""The limits of what an order can add to a VM."""

from typing import Annotated, Final

import msgspec

from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES

MAX_BACKUPS: Final = 1000
ExtraAddresses = Annotated[int, msgspec.Meta(ge=0, le=MAX_SECONDARY_ADDRESSES)]
ExtraDisk = Annotated[int, msgspec.Meta(ge=0, le=65536)]
ExtraTraffic = Annotated[int, msgspec.Meta(ge=0, le=2**26)]
ExtraBackups = Annotated[int, msgspec.Meta(ge=0, le=MAX_BACKUPS)]
