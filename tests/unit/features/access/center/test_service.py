"""The address on which a center listens."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.access.center.commands import PromoteCenter
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, add_member

URL = "https://center.example.net:1997"


@pytest.mark.parametrize("bind", ["999.1.1.1:80", "127.0.0.1:99999", "127.0.0.1:0", "[:::]:1997"])
def test_promote_refuses_invalid_bind_address(engine: Engine, bind: str) -> None:
    engine.furnish()
    add_member(engine, FIRST, "m1")
    with pytest.raises(Invalid, match="is not an IP address with port"):
        engine.run(PromoteCenter(node=FIRST, bind=bind, public_url=URL))
    engine.run(PromoteCenter(node=FIRST, bind="[::]:1997", public_url=URL))
