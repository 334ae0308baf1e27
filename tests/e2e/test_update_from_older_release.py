"""The test of ``test_update_from_release.py`` with the older releases. Both together would not fit into a turn."""

from __future__ import annotations

import pytest

from tests.e2e.test_update_from_release import (  # noqa: F401 - a fixture, and the test
    cluster,
    test_protected_guest_and_writes_continue_through_update_rollback_and_confirmation,
)
from tests.support.old_release import PREVIOUS, UPDATING_RELEASES, Release

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]


@pytest.fixture(params=[each for each in UPDATING_RELEASES if each.id != PREVIOUS.version])
def previous(request: pytest.FixtureRequest) -> Release:
    release: Release = request.param
    return release
