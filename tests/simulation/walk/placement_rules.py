"""The placement rules of the walk: their commands, and what has to be true of them after each step."""


def _demand(c):
    nodes = sorted({c.node(), c.node()})
    return c.one({"together": True}, {"together": True}, {"apart": True}, {"on": nodes}, {"not_on": nodes[:1]})


def _create(c):
    c.at_most(3, "ListPlacementRules")
    selection = {"vms": c.vm_names()} | c.one({}, {"tags": ["ruled"]})
    return {"name": c.name("rule"), "soft": c.chance(0.3)} | selection | _demand(c)


def _rule(c):
    return {"rule": c.item("ListPlacementRules", lambda rule: not rule.group).name}


RULE_COMMANDS = {
    "CreatePlacementRule": (3, _create),
    "ChangePlacementRule": (1, lambda c: _rule(c) | c.one(_demand(c), {"soft": c.chance()}, {"enabled": c.chance()})),
    "DeletePlacementRule": (2, _rule),
}


def _rules(cluster):
    return [rule for rule in cluster.list("ListPlacementRules") if not rule.group]


def _selected(cluster, rule):
    return {row["vm"] for row in cluster.engine.rows("SELECT vm FROM placement_member WHERE rule = ?", rule.id)}


def _matches(rule, vm):
    return {vm.name, f"{vm.project}/{vm.name}"} & {*rule.vms} or {*vm.tags} & {*rule.tags}


def wrong_members(cluster):
    """The stored VMs of each rule are those that its names and tags select now."""
    return [
        f"rules: {rule.name} has other VMs than it selects"
        for rule in _rules(cluster)
        if not (rule.projects or rule.plans)
        and _selected(cluster, rule) != {vm.id for vm in cluster.vms() if rule.enabled and _matches(rule, vm)}
    ]


class HeldRules:
    """A hard rule that has held is not broken by the cluster, except that a failure may separate VMs."""

    def __init__(self):
        self._held, self._user_requests = set(), None

    def find_violations(self, cluster):
        held, broken = set(), []
        for rule in _rules(cluster):
            if rule.soft or rule.kind == "together":
                continue
            key = (rule.id, rule.kind, tuple(rule.nodes), frozenset(_selected(cluster, rule)))
            if rule.state != "broken":
                held.add(key)
            elif key in self._held:
                broken.append(f"rules: {rule.name} has held, and now: {rule.detail}")
        before, self._held = self._user_requests, held
        self._user_requests = _last_override(cluster) if held or broken else None
        return broken if before == self._user_requests else []


def _last_override(cluster):
    """Users can suspend a rule within a step, and start a VM from its last copy wherever that is."""
    kinds = "'placement-rule.changed', 'vm.promoted', 'node.tagged'"
    return cluster.engine.rows(f"SELECT count(*) AS n FROM event WHERE kind IN ({kinds})")[0]["n"]
