"""The part of the fake daemon about nodes and members: reachability, quorum, and actions on them."""

from __future__ import annotations

from abc import ABC, abstractmethod
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import unquote

import msgspec
from aiohttp import web

from girginosvm.core.texts.messages import message
from girginosvm.features.cluster.node.messages import MESSAGES

NOW = (datetime.now(UTC) - timedelta(seconds=95)).isoformat()
LEVEL_REASON = message("level.waits", level=2, names=[message("level.supports", name="n3", release="0.1.0", level=1)])
CORDON_HOLDERS = {"cordon": "person", "uncordon": "person", "maintenance": "maintenance"}
CORDON_STATES = {"person": "cordoned", "maintenance": "maintenance", "drain": "draining"}


def problem(
    status: int, code: str, detail: str, errors: list[Any] | None = None, *, family: str = "Invalid"
) -> web.Response:
    """A problem document."""
    body = {
        "type": f"/problems/{code}",
        "status": status,
        "code": code,
        "detail": detail,
        "errors": errors or [],
        "family": family,
    }
    return web.json_response(body, status=status, content_type="application/problem+json")


def placement_of(node: str) -> dict[str, Any]:
    """The placement in the details of a VM on this node."""
    return {"node": node, "generation": 1, "at": NOW, "reasons": placement_reasons(node)}


def placement_reason(node: str, word: str, **values: Any) -> dict[str, Any]:
    """A reason of the placement about a node."""
    return {"node": node, "text": MESSAGES[word].format(**values), "word": word, "values": values}


def placement_reasons(node: str) -> list[dict[str, Any]]:
    """The reasons for choosing ``node`` out of three."""
    candidates = [
        placement_reason("n1", "could", share=37),
        placement_reason("n2", "could", share=41),
        placement_reason("n3", "cordoned-why", why="its disks are changed"),
    ]
    return [
        placement_reason(node, "best", of=2, share=25),
        *(reason for reason in candidates if reason["node"] != node),
    ]


class FakeCluster(ABC):
    """Nodes and members, as n1 sees them.

    Tests set the attributes: ``unreachable`` and ``unchecked`` are names of nodes, ``witness`` makes n1 a witness.
    """

    def __init__(self, rows: dict[str, dict[str, Any]]) -> None:
        self.rows = rows
        self.index = 200
        self.unreachable: set[str] = set()
        self.split_members = ""  # names of nodes that were recovered without n1
        self.unchecked: set[str] = set()  # neither these nodes nor n1 have a vote
        self.is_single_node = self.leaderless = self.witness = False
        self.centers: dict[str, dict[str, Any]] = {}
        self.certificate: dict[str, Any] = {}
        self.join_requests: list[dict[str, Any]] = []
        self.join_tokens: list[dict[str, str]] = []
        self.drained: set[str] = set()
        self.leader_preferences: dict[str, str] = {}
        self.retention = {"event_days": 400, "operation_days": 90}
        self.problems: list[dict[str, Any]] = []  # failed health checks
        self.commands: list[tuple[str, str, str]] = []  # method, path, X-Why
        self.placement_queries: list[dict[str, str]] = []
        self.evacuated_vms: list[dict[str, Any]] = []  # of each node

    @abstractmethod
    def publish(self, table: str, events: list[Any]) -> None:
        """Send a change of a table to all open event streams."""

    def membership(self) -> dict[str, Any]:
        """The first three nodes vote, the others are observers. n1 leads while it reaches a majority."""
        nodes = list(self.rows["nodes"].values())[: 1 if self.is_single_node else None]
        voters = [node["name"] for node in nodes[:3] if node["id"] not in self.drained]
        reached = [name for name in voters if name not in self.unreachable]
        quorum = 2 * len(reached) > len(voters)
        members = [
            {
                "id": node["id"],
                "name": node["name"],
                "address": f"192.0.2.{10 + n}:1995",
                "state": "member",
                "api": f"192.0.2.{10 + n}:1996",
                "lag": None,
                "reached": None if node["name"] in self.unchecked else node["name"] not in self.unreachable,
                "heard": node["name"] == "n1" or (quorum and node["name"] not in self.unreachable),
                "witness": self.witness,
                "here": node["name"] == "n1",
                "drained": node["id"] in self.drained,
                "order": self.leader_preferences.get(node["id"], "any"),
                "role": "leader" if quorum and n == 1 else "voter" if node["name"] in voters else "observer",
            }
            for n, node in enumerate(nodes, 1)
        ]
        return {
            "cluster": "0b9d1c52-7f6e-4f0e-9c83-4a3f4a0d2f10",
            "node": "n1",
            "leader": "n1" if quorum else "",
            "term": 7,
            "applied_index": self.index,
            "voters": len(voters),
            "voters_reached": len(reached),
            "quorum": quorum,
            "level": 1,
            "level_reason": LEVEL_REASON.text,
            "level_said": msgspec.to_builtins(LEVEL_REASON),
            "members": members,
            "problems": [],
            **({"parted": self.split_members} if self.split_members else {}),
        }

    async def show_membership(self, _: web.Request) -> web.Response:
        return web.json_response(self.membership())

    async def list_local_vms(self, _: web.Request) -> web.Response:
        items = [
            {"id": vm["id"], "name": vm["name"], "state": vm["state"], "frozen_since": vm.get("frozen_since")}
            for vm in self.rows["vms"].values()
            if vm["node"] == "n1"
        ]
        outdated = not self.membership()["quorum"]
        return web.json_response({"node": "n1", "outdated": outdated, "problem": "", "says": [], "items": items})

    async def show_doctor(self, _: web.Request) -> web.Response:
        """Two successful checks, and those in ``problems``."""
        if self.leaderless:
            return problem(503, "raft-away", "the Raft service of this node does not respond", family="Busy")
        passed = [{"name": name, "state": "ok", "says": f"{name} is well", "next": ""} for name in ("raft", "journal")]
        answer = {"verdict": "ok", "node": "n1", "version": "0.1.0", "at": NOW, "checks": [*self.problems, *passed]}
        return web.json_response(answer)

    async def show_centers(self, _: web.Request) -> web.Response:
        return web.json_response({"items": list(self.centers.values()), "applied_index": self.index})

    async def show_certificate(self, _: web.Request) -> web.Response:
        """The centers use the cluster's CA, except for the fields in ``certificate``."""
        texts = ("issuer", "valid_from", "valid_until", "fingerprint", "problem", "problem_code", "directory", "email")
        answer = {"source": "cluster", "names": [], "uncovered": [], "next_order": "", **dict.fromkeys(texts, "")}
        return web.json_response({**answer, **self.certificate, "applied_index": self.index})

    async def create_join_token(self, _: web.Request) -> web.Response:
        if self.leaderless:
            return problem(503, "no-leader", "the change was not made: the cluster has no leader", family="NoQuorum")
        expires_at = (datetime.now(UTC) + timedelta(minutes=10)).isoformat()
        command = "girginosvm membership join --center https://192.0.2.11:1996 --token-file - <<< ops-shown-once"
        token = f"3f9a1c20d4e{len(self.join_tokens)}"
        self.join_tokens.append(
            {
                "id": token,
                "state": "active",
                "created_by": "ada",
                "created_at": NOW,
                "expires_at": expires_at,
                "used_by": "",
            }
        )
        self.publish("join_token", [])
        answer = {"id": token, "token": "ops-shown-once", "expires_at": expires_at, "command": command}
        return web.json_response(answer, status=201)

    async def list_join_tokens(self, _: web.Request) -> web.Response:
        return web.json_response({"items": self.join_tokens, "next": "", "applied_index": self.index})

    async def revoke_join_token(self, request: web.Request) -> web.Response:
        self.commands.append((request.method, request.path, ""))
        self.join_tokens = [token for token in self.join_tokens if token["id"] != request.match_info["id"]]
        self.publish("join_token", [])
        return web.json_response({"token": request.match_info["id"]})

    async def remove_member(self, request: web.Request) -> web.Response:
        node = self.rows["nodes"][request.match_info["id"]]
        if not (await request.json()).get("lost"):
            detail = f"cannot remove node {node['name']}: it has 3333 VMs: billing-00002, ..."
            return problem(409, "node-has-machines", detail)
        del self.rows["nodes"][node["id"]]
        self.publish("member", [])
        return web.json_response({"member": node["id"], "name": node["name"], "lost": []})

    async def change_center(self, request: web.Request) -> web.Response:
        body = await request.json()
        node = next(node for node in self.rows["nodes"].values() if node["name"] == body["node"])
        if request.match_info["verb"] == "demote":
            del self.centers[node["id"]]
        else:
            self.centers[node["id"]] = {
                "node": node["id"],
                "name": node["name"],
                "state": "serving",
                "bind": body["bind"],
                "public_url": body["public_url"],
                "problem": "",
                "since": NOW,
            }
        self.publish("center", [])
        return web.json_response({"node": node["name"]})

    async def join(self, request: web.Request) -> web.Response:
        self.join_requests.append(body := await request.json())
        if not body.get("token", "").startswith("ops-"):
            detail = "this is not a complete join token"
            return problem(422, "join-token-unreadable", detail)
        conflicts = (
            ["the cluster already has a node named n1; change the setting node_name"]
            if "other" in body["center"]
            else []
        )
        answer = {
            "member": "m-9",
            "cluster": "5f2a7e10-0000-4000-8000-000000000001",
            "nodes": 3,
            "conflicts": conflicts,
            "brings": "2 VMs, 1 image",
            "archive": "/var/lib/girginosvm/archive/0b9d1c52-1764",
        }
        return web.json_response(answer, status=200 if body.get("rehearse") else 202)

    async def change_node(self, request: web.Request) -> web.Response:
        """Cordon, uncordon, maintenance and failure domain."""
        self.commands.append((request.method, request.path, unquote(request.headers.get("X-Why", ""))))
        node, verb = self.rows["nodes"][request.match_info["id"]], request.match_info["verb"]
        if verb == "domain":
            node = {**node, "domain": (await request.json())["domain"]}
        else:
            holds = verb == "cordon" or (verb == "maintenance" and request.method == "POST")
            node = self.with_cordon(node, CORDON_HOLDERS[verb], unquote(request.headers.get("X-Why", "")), holds=holds)
        self.rows["nodes"][node["id"]] = node
        self.publish("node_cordon", [])
        return web.json_response({"node": node["id"], "closed_by": [cordon["holder"] for cordon in node["cordons"]]})

    async def show_evacuation(self, request: web.Request) -> web.Response:
        """The VMs in ``evacuated_vms``. They take 8 minutes."""
        node, vms = self.rows["nodes"][request.match_info["id"]], self.evacuated_vms
        here = [vm for vm in vms if vm["state"] in ("moving", "waiting", "stays")]
        answer = {
            "node": node["name"],
            "active": bool(node["cordons"]),
            "remaining": len(here),
            "running": sum(vm["code"] != "vm-off" for vm in here),
            "minutes_left": 8 if any(vm["state"] in ("moving", "waiting") for vm in vms) else None,
            "items": vms,
        }
        return web.json_response(answer)

    def with_cordon(self, node: dict[str, Any], holder: str, why: str, *, holds: bool) -> dict[str, Any]:
        """The node with or without this holder's cordon."""
        others = [cordon for cordon in node["cordons"] if cordon["holder"] != holder]
        new = [{"holder": holder, "by": "operator", "why": why, "since": NOW}] if holds else []
        cordons = sorted(others + new, key=lambda cordon: str(cordon["holder"]))
        return {**node, "cordons": cordons, "state": CORDON_STATES[cordons[0]["holder"]] if cordons else "ready"}

    async def drain(self, request: web.Request) -> web.Response:
        """Drain and undrain; the last voting node cannot be drained."""
        self.commands.append((request.method, request.path, unquote(request.headers.get("X-Why", ""))))
        name, holds = (await request.json())["node"], request.match_info["verb"] == "drain"
        node = next(node for node in self.rows["nodes"].values() if node["name"] == name)
        if holds and len(self.drained) == 2:
            detail = f"cannot drain node {name}: no other node is left that could take over its vote"
            return problem(409, "last-member", detail, family="Unsafe")
        self.drained = self.drained | {node["id"]} if holds else self.drained - {node["id"]}
        self.rows["nodes"][node["id"]] = self.with_cordon(node, "drain", "", holds=holds)
        self.publish("member", [])
        return web.json_response({"node": name, "machines": []})

    async def show_retention(self, _: web.Request) -> web.Response:
        return web.json_response(self.retention)

    async def set_retention(self, request: web.Request) -> web.Response:
        """Set how long events and operations are kept."""
        self.retention |= await request.json()
        return web.json_response(self.retention)

    async def set_leader_preference(self, request: web.Request) -> web.Response:
        """Set whether a node is preferred as leader."""
        self.commands.append((request.method, request.path, unquote(request.headers.get("X-Why", ""))))
        body = await request.json()
        node = next(node for node in self.rows["nodes"].values() if node["name"] == body["node"])
        self.leader_preferences[node["id"]] = body["order"]
        self.publish("member", [])
        return web.json_response(body)

    async def leave(self, request: web.Request) -> web.Response:
        """Refused, as this node has VMs."""
        self.commands.append((request.method, request.path, ""))
        return problem(409, "node-has-machines", "this node has 3333 VMs: billing-00002, ...", family="InUse")

    async def preview_placement(self, request: web.Request) -> web.Response:
        """n2, or no node if none has enough memory."""
        self.placement_queries.append(dict(request.query))
        if int(request.query.get("memory_mb", 1024)) > 262144:
            short = [placement_reason(name, "memory", free="108 GiB", asked="512 GiB") for name in ("n1", "n2", "n3")]
            return web.json_response({"node": "", "code": "memory-short", "fit": 0, "nodes": 3, "reasons": short})
        return web.json_response({"node": "n2", "code": "", "fit": 2, "nodes": 3, "reasons": placement_reasons("n2")})
