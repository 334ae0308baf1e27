"""Accessibility checks of a page, in several widths, colour schemes and languages, with a screenshot of each."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

HERE = Path(__file__).parents[1] / "panel"
AXE = HERE / "node_modules" / "axe-core" / "axe.min.js"
# Each width, colour scheme and language once: a page takes as long as all its other tests together.
LOOKS = [(1440, "light", "en-US"), (390, "dark", "tr-TR")]
# As parameters for the pages of one feature. The narrow look is the main one, since it has the longer texts.
LOOK_PARAMS = [pytest.param(LOOKS[0], marks=pytest.mark.soak), LOOKS[1]]
UNPACKED_LOOK_PARAMS = [pytest.param(*LOOKS[0], marks=pytest.mark.soak), LOOKS[1]]
# Resolves when all finite animations have ended. Those of invisible elements never end. One is cancelled when its
# element is replaced, and what replaces it may begin another.
SETTLED = """async () => {
  const running = () => document.getAnimations().filter(({ effect, playState }) =>
    playState === "running" && effect.getTiming().iterations === 1 && effect.target.checkVisibility());
  while (running().length) await Promise.allSettled(running().map((animation) => animation.finished));
}"""


def check(page: Any, name: str) -> list[str]:
    """Take a screenshot; return the violations that axe finds, and whether the page is wider than the window."""
    page.wait_for_selector(".module-loading", state="detached")
    page.evaluate(SETTLED)
    (HERE / "shots").mkdir(exist_ok=True)
    page.screenshot(path=str(HERE / "shots" / f"{name}.png"))
    # Through the debugger, as the content security policy allows no other scripts.
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text(encoding="utf-8"))
    rules = page.evaluate("axe.run(document, {resultTypes: ['violations']}).then((report) => report.violations)")
    violations = [f"{name}: {rule['id']}: {node['html'][:160]}" for rule in rules for node in rule["nodes"][:5]]
    if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
        violations.append(f"{name}: wider than the window")
    return violations
