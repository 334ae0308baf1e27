"""Chooses what a new VM gets if its request does not say. Every way to create a VM asks ``Defaults``.

The order is: project, plan, cluster. A default that the user may not use is skipped. Imports and restores also ask
while a command is applied, so the results are part of feature level 5.
"""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

from girginosvm.core.access import Actor, needs_grant
from girginosvm.core.errors import Forbidden, NotFound, Problem, field_error
from girginosvm.core.tenants import customer_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import project_named
from girginosvm.features.access.grant.offered import needs_offers, offered_to_customer, short_list, usable
from girginosvm.features.access.vm_defaults.records import Scope, VmDefaults, stored_defaults
from girginosvm.features.network.network.definition import default_preset
from girginosvm.features.network.network.records import Network, find_network
from girginosvm.features.vm.defaults import legacy
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Kind = Literal["pool", "network"]
Source = Literal["", "project", "plan", "cluster", "network", "offer", "only-one"]


class Choice(NamedTuple):
    """A value and where it comes from. Both are empty if there is no default."""

    value: str = ""
    source: Source = ""


@since(level=5, before=legacy.cluster_defaults)
def cluster_defaults(db: Reader | Tx) -> VmDefaults:
    """Return the defaults of the cluster."""
    return stored_defaults(db, "cluster")


class Defaults:
    """The defaults for a new VM in a project. ``customer`` is set for a tenant, ``is_team`` for a role in a project."""

    def __init__(
        self, db: Reader | Tx, project: str, plan: str = "", *, customer: str = "", is_team: bool = False
    ) -> None:
        self._db, self._project, self._customer, self._is_team = db, project, customer, is_team
        row = project_named(db, project) if project else None
        self._stored: dict[Scope, VmDefaults] = {
            "project": stored_defaults(db, "project", row.id) if row else VmDefaults(),
            "plan": stored_defaults(db, "plan", plan),
            "cluster": cluster_defaults(db),
        }

    @classmethod
    def for_actor(cls, db: Reader | Tx, actor: Actor, project: str, plan: str = "") -> Defaults:
        """Return the defaults for a VM that this actor creates."""
        return cls(db, project, plan, customer=customer_of(actor), is_team=needs_grant(actor, "vm.create"))

    def choose(self, kind: Kind) -> Choice:
        """Return the ID of the pool or network. For a tenant, the first offer comes before the cluster's default."""
        candidates = self._candidates(kind)
        ids = {name: object_id for object_id, name in candidates.items()}
        choices = [Choice(ids.get(name, ""), source) for name, source in self._choices(kind)]
        if self._customer:
            offers = [Choice(each, "offer") for each in offered_to_customer(self._db, kind, self._customer)]
            choices = [*(choice for choice in choices if choice.source != "cluster"), *offers, *choices]
        if len(candidates) == 1:
            choices.append(Choice(next(iter(candidates)), "only-one"))
        return next((choice for choice in choices if choice.value in candidates), Choice())

    def require(self, kind: Kind) -> str:
        """Return the ID of the pool or network. Raises a problem that says what to name, if there is no default."""
        if chosen := self.choose(kind).value:
            return chosen
        raise self._no_default(kind)

    def firewall(self, network: str) -> Choice:
        """Return the preset for a VM in a network. One that was chosen for the network comes before the cluster's."""
        row = find_network(self._db, network)
        choices = self._choices("firewall")
        if row and _has_chosen_preset(row):
            choices = [choice for choice in choices if choice.source != "cluster"]
        return choices[0] if choices else Choice(row.firewall, "network") if row else Choice()

    def protection(self) -> Choice:
        """Return whether the VM is protected: on, off, or no default."""
        return next(iter(self._choices("protection")), Choice())

    def fill(self, request: Any, network: str) -> dict[str, Any]:
        """Return the four fields for a request that creates a VM in a network. What the request has chosen stays.

        Without a stored default, firewall and protection stay unset, which lower feature levels need.
        """
        preset = self.firewall(network)
        is_stored = request.firewall == "auto" and preset.source not in ("", "network")
        return {
            "pool": request.pool or self.require("pool"),
            "network": network,
            "firewall": preset.value if is_stored else request.firewall,
            "protect": (self.protection().value == "on" or None) if request.protect is None else request.protect,
        }

    def _choices(self, setting: str) -> list[Choice]:
        return [Choice(value, scope) for scope, each in self._stored.items() if (value := getattr(each, setting))]

    def _candidates(self, kind: Kind) -> dict[str, str]:
        """Return the name by the ID of each pool or network that the VM may get."""
        if self._is_team:
            return usable(self._db, kind, self._project)
        offers = offered_to_customer(self._db, kind, self._customer) if self._customer else []
        if kind == "pool":  # tenants do not choose a pool, so they need no offer of one
            pools = self._db.mapping("SELECT id, name FROM pool ORDER BY name, id")
            return {pool: name for pool, name in pools.items() if pool in offers or not offers}
        sql = "SELECT * FROM network ORDER BY name, id"
        return {
            row.id: row.name
            for row in self._db.load(Network, sql)
            if (row.project == self._project if row.project else not self._customer or row.id in offers)
        }

    def _no_default(self, kind: Kind) -> Problem:
        names = short_list(self._candidates(kind).values())
        if kind == "pool":
            detail = phrase("no storage pool was given, and there is no default pool")
        else:
            detail = phrase("no network was given, and there is no default network")
        if self._is_team and needs_offers(self._db):
            hint = phrase("name one of these: {names}", names=names)
            if not names:
                detail = phrase("no {resource} is offered to project {project}", resource=kind, project=self._project)
                hint = phrase("ask an administrator to offer one")
            return Forbidden("not-offered", detail, hint=hint, errors=(field_error(f"/{kind}", detail),))
        if self._customer:
            return NotFound(f"{kind}-missing", detail)
        hint = phrase(
            "name one of these: {names}; or set a default: girginosvm vm defaults set --{option} NAME",
            names=names or "-",
            option=kind,
        )
        return NotFound(f"{kind}-missing", detail, hint=hint, errors=(field_error(f"/{kind}", detail),))


def _has_chosen_preset(network: Network) -> bool:
    """Return whether the preset differs from the one that such a network gets by itself."""
    return network.firewall != default_preset(network)
