"""The administrator token in the settings: new clusters reject a weak one, existing ones report it."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings, load, settings_path
from girginosvm.daemon.api import settings_token
from girginosvm.features.access.auth.token_commands import RecordToken, RevokeToken
from girginosvm.features.access.auth.token_ownership import CLUSTER_TOKEN
from girginosvm.features.access.auth.tokens import digest
from tests.support.feature_engine import Engine

STRONG_TOKEN = "0123456789abcdef" * 2


def write_settings(root: Path, token: str, *, mode: int = 0o600) -> Settings:
    file = settings_path(str(root))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f'token = "{token}"\n')
    file.chmod(mode)
    return load(str(root), {})


async def check_token(engine: Engine, config: Settings) -> str:
    output = io.StringIO()

    async def read(fetch):  # type: ignore[no-untyped-def]
        return fetch(engine.reader)

    await settings_token.require_safe_token(config, read, Logger(output))
    return output.getvalue()


@pytest.mark.parametrize(
    ("token", "mode", "reason"), [("demo", 0o600, "4 characters"), (STRONG_TOKEN, 0o644, "can read")]
)
async def test_weak_token_is_rejected_or_reported(tmp_path: Path, token: str, mode: int, reason: str) -> None:
    engine, config = Engine(), write_settings(tmp_path, token, mode=mode)
    with pytest.raises(Invalid, match=reason) as caught:
        await check_token(engine, config)
    assert (caught.value.code, token in str(caught.value.body())) == ("token-weak", False)
    record = RecordToken(name=CLUSTER_TOKEN, role="admin", token_hash=digest(token), reuse_existing=True)
    token_id = engine.run(record)["token"]
    assert reason in await check_token(engine, config)
    engine.run(RevokeToken(token=token_id))
    assert await check_token(engine, config) == ""
    engine.close()


async def test_strong_token_or_none_is_accepted(tmp_path: Path) -> None:
    engine = Engine()
    assert await check_token(engine, write_settings(tmp_path, STRONG_TOKEN)) == ""
    assert await check_token(engine, load(str(tmp_path / "none"), {"GIRGINOSVM_TOKEN": STRONG_TOKEN})) == ""
    assert await check_token(engine, load(str(tmp_path / "none"), {})) == ""
    engine.close()
