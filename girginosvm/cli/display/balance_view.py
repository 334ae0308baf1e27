"""Turns the answers of `cluster balance status --plan`, `apply` and `status` into what a person reads: a
paragraph for each move."""

from __future__ import annotations

from typing import Any

from girginosvm.cli.display import labels
from girginosvm.core.parsing.units import format_size


def readable_balance(command: str, answer: dict[str, Any]) -> dict[str, Any]:
    """Return the fields and lists to print."""
    if command == "balance status":
        settings = {name: "on" if answer[name] else "off" for name in ("auto", "place_by_load")}
        return answer | settings | {"moves": list(map(_past_move, answer["moves"]))}
    follow = "girginosvm cluster balance apply" if command == "balance plan" else "girginosvm cluster balance status"
    shown = {
        "plan" if command == "balance plan" else "applied": answer["summary"],
        "waits": answer["waits"],
        "left_for_the_next_plan": answer["postponed"],
        "next": follow if answer["moves"] and not answer["waits"] else "",
        "nodes": [{name: item for name, item in node.items() if name != "id"} for node in answer["nodes"]],
        "moves": list(map(_move, answer["moves"])),
        "not_solved": [line for each in answer["unsolved"] for line in _unsolved(each)],
    }
    return {name: item for name, item in shown.items() if item}


def _move(move: dict[str, Any]) -> dict[str, str]:
    source, target = move["source"], move["target"]
    kind, word = ("memory", "memory") if move["cause"] == "memory" else ("cpu", "CPU")
    loads = (f"{side['name']} {side[f'{kind}_before']} % -> {side[f'{kind}_after']} %" for side in (source, target))
    return {
        "name": ", ".join(move["vms"]),
        "says": f"{source['name']} -> {target['name']}, {format_size(move['cost_bytes'])} to copy: {move['reason']}",
        "expected": f"{word} of {', of '.join(loads)}",
    }


def _past_move(move: dict[str, Any]) -> dict[str, str]:
    shown, state = _move(move), f"{move['state']} ({move['problem']})" if move["problem"] else move["state"]
    who = f"by {move['actor']}" if move["actor"] else "automatic"
    return shown | {"says": f"{state}, {labels.readable('at', move['at'])}, {who}; {shown['says']}"}


def _unsolved(trouble: dict[str, Any]) -> list[dict[str, str]]:
    staying = [f"- {', '.join(each['vms'])}: {each['reason']}" for each in trouble["staying"]]
    more = [f"- further VMs that stay: {trouble['more']}"] if trouble["more"] else []
    return [{"says": text} for text in (trouble["what"], *staying, *more)]
