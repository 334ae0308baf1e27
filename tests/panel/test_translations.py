"""Catalogues of the panel: complete, used, and in both languages. Needs no browser."""

import json
import re
from collections import Counter
from pathlib import Path

import pytest

CHECKS = tuple((Path(__file__).resolve().parents[2] / "girginosvm/features/monitoring/diagnostics").glob("*_checks.py"))
WEB = Path(__file__).resolve().parents[2] / "assets" / "web"
_LINE = re.compile(r'^  ("(?:[^"\\]|\\.)+"): ("(?:[^"\\]|\\.)*"),$', re.M)
_STRING = re.compile(r'"([a-z][a-z0-9-]*(?:\.[A-Za-z0-9_-]+)*)"')
_BUILT = re.compile(r"`((?:[a-z][a-z.-]*)?\.?)\$\{[^}]*\}(\.?[a-z]*)`")


def catalogue(language: str) -> dict[str, str]:
    """The texts of a language by key."""
    parts = [path.name.removeprefix("en") for path in sorted((WEB / "i18n").glob("en*.js"))]
    text = "".join((WEB / "i18n" / f"{language}{part}").read_text(encoding="utf-8") for part in parts)
    return {json.loads(key): json.loads(value) for key, value in _LINE.findall(text)}


def scripts() -> str:
    """All scripts of the panel except the message catalogues."""
    files = [path for path in WEB.rglob("*.js") if path.relative_to(WEB).parts[0] not in ("i18n", "vendor")]
    return "\n".join(path.read_text(encoding="utf-8") for path in files)


def test_both_languages_have_the_same_keys() -> None:
    assert catalogue("en").keys() == catalogue("tr").keys()
    assert len(catalogue("en")) > 200


def test_no_key_is_defined_twice() -> None:
    keys = Counter(key for path in WEB.glob("i18n/en*.js") for key, _ in _LINE.findall(path.read_text("utf-8")))
    assert [key for key, count in keys.items() if count > 1] == []


def test_no_text_is_empty_and_placeholders_agree() -> None:
    english, turkish = catalogue("en"), catalogue("tr")
    for key, text in english.items():
        assert text.strip(), key
        assert turkish[key].strip(), key
        assert set(re.findall(r"\{\w+\}", text)) == set(re.findall(r"\{\w+\}", turkish[key])), key


def test_each_health_check_has_a_name() -> None:
    names = {
        name.replace(" ", "-")
        for path in CHECKS
        for name in re.findall(r'check_result\(\s*"([a-z ]+)"', path.read_text(encoding="utf-8"))
    }
    assert names == {key.removeprefix("checked.") for key in catalogue("en") if key.startswith("checked.")}


def test_every_used_text_exists() -> None:
    english = catalogue("en")
    used = set(re.findall(r'\b(?:t|findText|column)\(\s*"([^"]+)"', scripts()))
    assert len(used) > 100
    assert sorted(key for key in used if key not in english and key.count(".") + key.count("-")) == []


def test_every_text_is_used() -> None:
    code = scripts()
    plain = set(_STRING.findall(code))
    built = [(head, tail) for head, tail in _BUILT.findall(code) if head or tail]

    def is_built(key: str) -> bool:
        return any(key.startswith(head) and key.endswith(tail) and len(key) > len(head + tail) for head, tail in built)

    assert sorted(key for key in catalogue("en") if key not in plain and not is_built(key)) == []


@pytest.mark.parametrize("name", ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", ".style."])
def test_scripts_create_no_markup_or_inline_styles(name: str) -> None:
    code = scripts().replace(".style.setProperty(", "")
    assert name not in code


@pytest.mark.parametrize("name", ["index.html", "console.html"])
def test_markup_has_no_inline_code_or_external_addresses(name: str) -> None:
    page = (WEB / name).read_text(encoding="utf-8")
    assert not re.search(r"<script(?![^>]*\bsrc=)|<style|\bstyle=|\bon\w+=|https?://", page)


def test_styles_use_colours_of_design_tokens_only() -> None:
    for path in {*WEB.glob("*.css"), WEB / "console/console.css"} - {WEB / "tokens.css"}:
        assert re.findall(r"#[0-9a-f]{3,8}\b|rgb\(|hsl\(", path.read_text(encoding="utf-8")) == [], path.name
