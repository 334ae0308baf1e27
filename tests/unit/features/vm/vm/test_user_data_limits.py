"""The limit of user-data holds for what it becomes, since the agent has all of that in its memory."""

import base64
import gzip
import random
import tracemalloc

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.host.host_types import SeedSpec
from girginosvm.daemon.diagnostics.host_facts import oversized_user_data
from girginosvm.features.vm.vm.user_data import normalize_user_data
from girginosvm.hypervisor.cloud_init_iso import seed_files
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_vm


def with_aliases(levels):
    """Each level has ten times the values of the one before."""
    lines = ["a0: &a0 [x,x,x,x,x,x,x,x,x,x]", *(f"a{n}: &a{n} [{f'*a{n - 1},' * 10}]" for n in range(1, levels))]
    return "\n".join(["#cloud-config", *lines, f"ssh_authorized_keys: [*a{levels - 1}]", ""])


def with_compressed_parts(count):
    """Each part has 60 kB when it is unpacked."""
    packed = base64.encodebytes(gzip.compress(b"#!/bin/sh\n" + b"true\n" * 12_000)).decode()
    part = f"--b\nContent-Type: application/x-gzip\nContent-Transfer-Encoding: base64\n\n{packed}\n"
    return f'Content-Type: multipart/mixed; boundary="b"\nMIME-Version: 1.0\n\n{part * count}--b--\n'


@pytest.mark.parametrize("text", [with_aliases(2), with_compressed_parts(1)], ids=["aliases", "gzip"])
def test_user_data_that_expands_within_the_limit_is_accepted(text):
    assert normalize_user_data(text, has_keys=True) == text


def test_aliases_that_expand_beyond_the_limit_are_refused():
    with pytest.raises(Invalid):
        normalize_user_data(with_aliases(6), has_keys=True)


def test_compressed_parts_that_exceed_the_limit_together_are_refused():
    with pytest.raises(Invalid):
        normalize_user_data(with_compressed_parts(4), has_keys=True)


async def test_doctor_names_stored_user_data_that_is_over_the_limit(engine, tmp_path):
    engine.furnish()
    texts = {"aliases": with_aliases(6), "packed": with_compressed_parts(4), "small": with_aliases(2), "none": ""}
    for name, text in texts.items():
        create_vm(engine, name, user_data=text)
    context = ReconcilerHarness(engine, tmp_path).context
    context.decrypt = str
    assert await oversized_user_data(context) == ("aliases", "packed")


def test_deeply_nested_mime_message_is_refused():
    with pytest.raises(Invalid):
        normalize_user_data("MIME-Version: 1.0\n" + "Content-Type: message/rfc822\n\n" * 3000 + "x", has_keys=False)


def message(*parts):
    packed = (base64.encodebytes(gzip.compress(part.encode(), mtime=0)).decode() for part in parts)
    body = "".join(f"--b\nContent-Type: application/x-gzip\nContent-Transfer-Encoding: base64\n\n{p}\n" for p in packed)
    return f'Content-Type: multipart/mixed; boundary="b"\nMIME-Version: 1.0\n\n{body}--b--\n'


def seed_of(text):
    spec = SeedSpec(machine="1", hostname="web", path="/x", ssh_keys=("ssh-ed25519 KEY",), user_data=text)
    return seed_files(spec)["user-data"].decode()


MERGES = "#cloud-config\na0: &a0 {x: y}\n" + "".join(
    f"a{n}: &a{n} {{<<: [*a{n - 1}, *a{n - 1}]}}\n" for n in range(1, 40)
)
CHAIN = "#cloud-config\na0: &a0 []\n" + "".join(f"a{n}: &a{n} [*a{n - 1}]\n" for n in range(1, 99))
REFUSED = {
    "merge keys": (MERGES, "aliases"),
    "long text": ("#cloud-config\na: &a " + "x" * 9000 + "\nb: [" + "*a," * 20 + "]", "aliases"),
    "aliases of several parts": (message(*[with_aliases(4)] * 3), "aliases"),
    "archive": ("#cloud-config-archive\n- &a '#!" + "x" * 9000 + "'\n" + "- *a\n" * 20, "aliases"),
    "alias in itself": ("#cloud-config\nusers: &a [*a]", "inside the value"),
    "levels": ("#cloud-config\na: " + "[" * 100 + "]" * 100, "64 levels"),
    "most levels": ("#cloud-config\na: " + "[" * 45_000 + "]" * 45_000, "64 levels|nesting depth"),
    "levels by aliases": (CHAIN, "64 levels"),
    "long number": ("#cloud-config\nusers: [0x" + "f" * 9000 + "]", "too long"),
    "wrong tag": ("#cloud-config\na: !!bool x", "!!tag"),
    "long header": ('Content-Type: multipart/mixed; a="' + ";" * 90_000 + "\n\n", "header"),
    "damaged header": ("Content-Type: multipart/mixed; boundary*0=a; boundary*=b\n\n", "MIME message"),
}


@pytest.mark.parametrize(("text", "reason"), REFUSED.values(), ids=REFUSED)
def test_user_data_over_a_limit_is_refused_with_the_reason(text, reason):
    with pytest.raises(Invalid, match=reason):
        normalize_user_data(text, has_keys=True)


def test_stored_user_data_over_the_limit_still_gives_its_user_the_keys():
    stored = message("#cloud-config\nusers: [ada]\n#" + "x" * 900_000)
    with pytest.raises(Invalid, match="96 KiB when unpacked"):
        normalize_user_data(stored, has_keys=True)
    assert "dict(replace)" in seed_of(stored)


def test_letters_after_the_last_part_do_not_prevent_the_seed():
    assert seed_of(normalize_user_data(message("#!/bin/sh") + "Görüşürüz", has_keys=True))


def test_stored_aliases_reach_the_guest_without_being_expanded():
    assert len(seed_of(with_aliases(12))) < 4000


PIECES = (
    *(
        "[",
        "]",
        "{",
        "}",
        ": ",
        ", ",
        "\n",
        "\n- ",
        "\n  ",
        "? ",
        "&a ",
        "*a ",
        "&b ",
        "*b ",
        "<<: ",
        "x",
        "1",
        "~",
        "ü",
    ),
    *(
        "!!set ",
        "!!binary ",
        "!!int ",
        "!!float ",
        "!!omap ",
        "!!timestamp ",
        "2026-13-01",
        "'",
        '"',
        "\t",
        "\0",
        "---",
    ),
    *("\nusers: ", "\nssh_authorized_keys: ", "\nwrite_files: ", "\nruncmd: ", "name: ", "content: ", "type: "),
    *("\n--b\n", "\n--b--\n", "\n\n", "\nContent-Type: ", "message/rfc822", "message/delivery-status", "; charset=x"),
    *("multipart/mixed; boundary=b", "text/cloud-config", "\nContent-Transfer-Encoding: ", "base64", "uuencode"),
)
STARTS = (
    *("#cloud-config\n", "#cloud-config\nusers: ", "#cloud-config-archive\n- ", "#cloud-config-jsonp\n"),
    *("MIME-Version: 1.0\nContent-Type: ", message("#!/bin/sh").removesuffix("--b--\n"), with_aliases(3)),
)


@pytest.mark.parametrize("seed", range(2))
def test_any_user_data_gives_a_seed_or_a_refusal_in_little_memory(seed):
    chance, outcomes = random.Random(seed), set()
    tracemalloc.start()
    try:
        for _ in range(400):
            text = chance.choice(STARTS) + "".join(chance.choices(PIECES, k=chance.randrange(9)))
            try:
                accepted = normalize_user_data(text, has_keys=chance.random() < 0.5)
            except Invalid as error:
                outcomes.add(error.code)
            else:
                outcomes.add("seed" if seed_of(accepted) else "nothing")
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()
    assert outcomes - {"user-data-unknown"} == {"seed", "user-data-invalid"}
