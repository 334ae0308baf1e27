"""The second site follows the manual after the loss of the first one, and the ledger judges what it has then."""

from __future__ import annotations

from girginosvm.core.errors import NotFound


async def take_over(year):
    """Lose the first site, perhaps with the destination next to it, and bring all VMs up at the second one."""
    site, random = year.second, year.random
    year.first.node.lose_power()
    if len(set(year.answering) - {"usb"}) > 1 and random.random() < 0.4:
        year.archive.away.add(year.primary)
        year.happened["destination lost with the site"] += 1
    watched, surviving = list(site.destinations), year.answering
    if year.ledger.snapshots(["usb"]) and random.random() < 0.7:
        await site.add_destination("usb", read_only=True)
    else:
        surviving.remove("usb")
    year.history.append(f"the first site is lost; {surviving} survive")
    await year.settle()
    for name in site.destinations:
        code = await site.attempt("ScanDestination", destination=name, node=site.node.name)
        if code == "vm-backup-missing" and name in surviving:
            assert not year.ledger.snapshots([name]), f"the scan calls {name} empty"
            year.happened["destination without backups"] += 1
        else:
            assert code in (("", "backup-damaged") if name in surviving else ("destination-failed",)), code
    fates = year.ledger.fates(surviving, watched)
    sources = sorted({each.destination for each in year.ledger.snapshots(surviving) if year.ledger.is_readable(each)})
    for fate in fates.values():
        year.history.append(f"  {fate}")
    if not sources:
        return
    judge = _Judge(year, fates)
    request = {"destination": random.choice(sources)}
    await _delete_leftovers_in_the_way(year, request)
    judge.count_situations()
    # An operator may try it without --replace first.
    for fields in random.choice(([{}, {"replace": True}], [{"replace": True}])):
        before, plan = site.states(), _dry_run(year, request | fields)
        code = await site.attempt("RestoreVms", start=True, **request, **fields)
        await year.settle()
        has_failed, after = code not in ("", "vm-backup-missing") or bool(code and plan.wanted), site.states()
        year.history += [f"  {vm[-8:]} is {state}" for vm, state in after.items()]
        year.faults += judge.find_surprises(plan, before, after)
        missed = list(judge.find_missed(after))
        if (missed or judge.find_hopeless(after)) and not code:
            year.faults.append(
                f"the takeover has succeeded without a wanted VM: {missed or judge.find_hopeless(after)}"
            )
        year.happened["takeover that fails"] += has_failed
    year.faults += missed
    year.faults += judge.find_unwanted(after)
    if has_failed and all(fate.intact or fate.must_stay_away or not fate.learned for fate in fates.values()):
        year.faults.append(f"the takeover has failed with {code}, although each VM has an intact backup")


class _Plan:
    """``vms`` has each line of a dry run by the ID of its VM, and ``wanted`` those that are to be restored."""

    def __init__(self, wanted=(), left_out=(), refusal=""):
        self.refusal = refusal
        self.wanted = {each.id: each for each in wanted}
        self.vms = {each.id: each for each in left_out} | self.wanted


def _dry_run(year, request):
    destination = year.second.destinations[request["destination"]]
    try:
        answer = year.second.cluster.query("PreviewRestores", **request | {"destination": destination})
    except NotFound as problem:
        year.history.append(f"  dry run: {problem.detail}")
        return _Plan(refusal=problem.detail)
    plan = _Plan(answer.items, answer.left_out)
    for each in plan.vms.values():
        remarks = [remark.says for remark in each.remarks]
        year.history.append(f"  dry run: {each.name} ({each.id[-8:]}) {each.action} {each.problem} {remarks}")
    return plan


async def _delete_leftovers_in_the_way(year, request):
    """The operator deletes only what the dry run names: the VM of a drill that the site cannot tell from one in
    production, and a copy with old data that has something of a wanted VM."""
    plan, states = _dry_run(year, request | {"replace": True}), year.second.states()
    for vm, state in states.items():
        line, is_named = plan.vms.get(vm), f" {state.name}: it exists here" in plan.refusal
        if is_named or (line and (line.action == "present" or "may be in production" in line.problem)):
            year.happened["drill that looks like a takeover"] += 1
            await year.second.require("DestroyVm", vm=vm, force=True, purge=True)
    plan, states = _dry_run(year, request | {"replace": True}), year.second.states()
    texts = [text for each in plan.wanted.values() for text in (each.problem, *(r.says for r in each.remarks))]
    for vm in sorted(year.leftovers & states.keys()):
        if any(states[vm].name in text for text in texts):
            year.happened["copy with old data in the way"] += 1
            await year.second.require("DestroyVm", vm=vm, force=True, purge=True)


class _Judge:
    def __init__(self, year, fates):
        self._year, self._fates = year, fates
        self._at_first = year.second.states()

    def count_situations(self):
        year, fates = self._year, self._fates.values()
        living = [fate for fate in fates if fate.intact and not fate.may_stay_away]
        deleted = [fate for fate in fates if fate.vm.is_deleted and fate.learned]
        claims = {claim for fate in living for claim in fate.learned[0].state.claims}
        newest = {fate.vm.id: max(fate.vm.backups.values()) for fate in living}
        situations = {
            "VM to bring back": living,
            "stopped VM to bring back": [fate for fate in living if not fate.intact.state.is_on],
            "VM with two interfaces to bring back": [fate for fate in living if len(fate.intact.state.addresses) > 1],
            "VM whose newest backup is lost": [fate for fate in living if fate.intact != newest[fate.vm.id]],
            "VM without an intact backup": self.find_hopeless({}),
            "deletion that has arrived": [fate for fate in deleted if fate.must_stay_away],
            "deletion that has not arrived": [fate for fate in deleted if not fate.must_stay_away],
            "deleted VM with a claim of a living one": [f for f in deleted if f.learned[0].state.claims & claims],
            "drill left behind": self._at_first.keys() & self._fates.keys(),
            "copy with old data left behind": year.leftovers,
        }
        year.happened.update({name: len(found) for name, found in situations.items()})

    def find_missed(self, states):
        """Yield the living VMs that lack their data, or the name and the addresses that the destinations have last
        learned."""
        for fate in (fate for fate in self._fates.values() if fate.intact and not fate.vm.is_deleted):
            state, backup = states.get(fate.vm.id), fate.intact.state
            if state == self._at_first.get(fate.vm.id) and fate.may_stay_away:
                continue
            has_its_name = state and any(state.name == each.state.name for each in fate.learned)
            if state is None:
                yield f"{fate.vm} has an intact backup, and is missing"
            elif state.data != backup.data:
                yield f"{fate.vm} has the data {state.data}, and not {backup.data}"
            elif not any(self._has_what_is_due(fate, each, state) for each in fate.learned):
                yield f"{fate.vm} is {state}, and the destinations have learned {fate.learned}"
            elif has_its_name and state.is_on not in {each.state.is_on for each in (fate.intact, *fate.learned)}:
                yield f"{fate.vm} is {'on' if state.is_on else 'off'}, unlike in its backup"

    def _has_what_is_due(self, fate, learned, state):
        """A VM loses only what a later backup shows with another VM, whose deletion may not have arrived."""
        rivals = [each for each in self._fates.values() if each is not fate and not each.must_stay_away]
        lost = {claim for rival in rivals for each in rival.learned if each > learned for claim in each.state.claims}
        due = (learned.state.name, *learned.state.addresses)
        got = (state.name, *state.addresses)
        return len(due) == len(got) and all(one == other or one in lost for one, other in zip(due, got, strict=True))

    def find_hopeless(self, states):
        """Return the wanted VMs that the second site has to know of, and cannot restore."""
        wanted = (fate for fate in self._fates.values() if fate.is_readable and not fate.may_stay_away)
        return [str(fate.vm) for fate in wanted if not fate.intact and fate.vm.id not in states]

    def find_unwanted(self, states):
        """Yield the VMs that have come back or started although their deletion had reached a destination."""
        for vm, state in states.items():
            if vm in self._fates and self._fates[vm].must_stay_away and state != self._at_first.get(vm):
                yield f"{self._fates[vm].vm} is back as {state}"

    def find_surprises(self, plan, before, after):
        """Yield what the dry run has not said. It cannot know of damage that nobody has met yet."""
        for vm in sorted(before.keys() | after.keys() | plan.vms.keys()):
            line, old, new = plan.vms.get(vm), before.get(vm), after.get(vm)
            fate, is_promised = self._fates.get(vm), vm in plan.wanted and not line.problem
            if is_promised and fate.intact and (new is None or (new == old and new.data != fate.intact.state.data)):
                yield f"the dry run has promised {fate.vm}, which is {new}"
            elif is_promised and not (fate.has_files or line.remarks):
                yield f"the dry run has promised {fate.vm}, although no destination with a backup of it answers"
            elif new != old and not is_promised and not (new is None and line and line.remarks):
                yield f"the dry run has not said that {old} becomes {new}"
            elif new != old and old and not line.remarks:
                yield f"the dry run has not said why {old} is replaced"
            elif new and new != old and not line.remarks and not self._is_as_listed(fate, line, new):
                yield f"the dry run has no remark on {fate.vm}, which becomes {new}"
        for vm, fate in self._fates.items():
            if fate.is_readable and vm not in plan.vms and plan.vms:
                yield f"the dry run does not name {fate.vm}"

    def _is_as_listed(self, fate, line, state):
        return state.name == line.name and any(each.state.claims == state.claims for each in fate.learned)
