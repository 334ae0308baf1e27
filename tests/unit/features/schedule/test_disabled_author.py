"""An administrator who disables a user learns which schedules of that user still act on VMs."""

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.features.auth.commands import CreateUser, DisableUser
from girginosvm.features.schedule.commands import AddSchedule
from girginosvm.features.schedule.queries import ListSchedules
from tests.support.node_records import create_vm
from tests.unit.features.auth.conftest import FAST_HASHER, PASSWORD

EMAIL = "ada@example.org"


@pytest.mark.xfail(reason="a schedule does not record its author", raises=AssertionError)
def test_schedule_of_disabled_user_is_named_in_the_answer_or_shows_its_author_or_ends(engine):
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    user = engine.run(CreateUser(email=EMAIL, password=FAST_HASHER.hash(PASSWORD)))["user"]
    author = Actor("session", user, EMAIL, Role.OPERATOR)
    schedule = engine.run(AddSchedule(vm=vm, what="stop", cron="* * * * *"), actor=author)["schedule"]
    answer = engine.run(DisableUser(user=user))
    listed = ListSchedules(vm=vm).fetch(engine.reader).items
    assert schedule in repr(answer) or EMAIL in repr(listed) or not listed
