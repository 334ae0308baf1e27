"""Common options that a user means as options of the command: the token goes to nodes only, and no value is lost."""

import asyncio
import http.server
import re
import ssl
import threading

import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.parsing.mistaken_options import OWN_OPTIONS
from tests.support.sample_server import SampleServer
from tests.unit.cli.test_client_tls import certificate

TOKEN = "made-up-token-0123456789"
WEBHOOK = "alert channel create chat --kind webhook"
WITHOUT_ADDRESS = [
    WEBHOOK,
    "alert channel set chat",
    "auth provider add corp --kind oidc",
    "auth provider set corp",
    "backup destination add nas --kind s3",
    "backup destination set nas",
    "center certificate acme",
    "center promote",
    "image pull debian",
    "image upload debian",
    "membership join --token t",
    "node install",
    "portal enable",
    "portal set",
    "update apply",
    "update mirror set",
    "vm import --name web",
    "witness add --token t",
]


@pytest.fixture(scope="module")
def stranger(tmp_path_factory):
    """A server with a trusted certificate that is no node. Returns its URL, its CA and the requests that it got."""
    files, requests = certificate(tmp_path_factory.mktemp("stranger"), "chat"), []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append(f"{self.requestline} {self.headers}")
            self.send_error(404)

        do_POST = do_PUT = do_PATCH = do_GET

        def log_message(self, *_):
            """Log nothing."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield f"https://127.0.0.1:{server.server_port}", str(files[0]), requests
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("path", ["", "/services/secret"])
@pytest.mark.parametrize("line", WITHOUT_ADDRESS)
def test_url_of_another_server_gets_neither_token_nor_request(run_cli, stranger, line, path):
    url, ca, requests = stranger
    requests.clear()
    result = run_cli(f"{line} --url {url}{path}", GIRGINOSVM_API_TOKEN=TOKEN, GIRGINOSVM_API_CA=ca)
    assert not [text for text in requests if TOKEN in text or path or not text.startswith("GET /v1/health ")]
    assert result.code == 2
    assert "secret" not in result.stderr


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_url_of_a_webhook_is_answered_with_its_option(run_cli, stranger, scheme):
    result = run_cli(f"{WEBHOOK} --url {stranger[0].replace('https', scheme)}/services/x")
    assert (result.code, "did you mean --endpoint" in result.stderr) == (2, True)


@pytest.mark.parametrize("line", ["--url {url} alert channel set chat", "alert channel set chat --host h --url {url}"])
def test_url_that_cannot_be_meant_otherwise_is_used_at_once(run_cli, stranger, line):
    url, ca, requests = stranger
    requests.clear()
    run_cli(line.format(url=url), GIRGINOSVM_API_TOKEN=TOKEN, GIRGINOSVM_API_CA=ca)
    assert [TOKEN in text for text in requests] == [True]


async def test_url_of_a_node_is_used_by_a_command_that_takes_an_address(run_cli, tmp_path):
    (tmp_path / "assets" / "web").mkdir(parents=True)
    (tmp_path / "assets" / "web" / "index.html").write_text("<!doctype html>")
    server = SampleServer(tmp_path)
    await server.start()
    try:
        line = f"alert channel set chat --url {server.url} --token good --ca {server.certificates.ca_file}"
        result = await asyncio.to_thread(run_cli, line)
    finally:
        await server.stop()
    assert (result.code, "/v1/alert-channels/chat" in result.stderr) == (4, True), result.stderr


@pytest.mark.parametrize(
    ("line", "own"),
    [
        (f"{WEBHOOK} --endpoint https://chat.example --ca {{file}}", "--ca-cert"),
        ("center certificate acme --ca letsencrypt", "--directory"),
        ("vm create web --image debian --key {file}", "--ssh-key"),
        ("backup destination add nas --kind s3 --key AKIAIOSFODNN7EXAMPLE", "--access-key"),
        (f"{WEBHOOK} --format slack", "--payload"),
        ("vm export web --format=qcow2", "--kind"),
        ("fw set web -f rules.yaml", "--file"),
    ],
)
def test_common_option_with_the_value_of_another_is_refused(run_cli, agent, tmp_path, line, own):
    (file := tmp_path / "id_ed25519.pub").write_text("ssh-ed25519 AAAA")
    result = run_cli(line.format(file=file))
    assert (result.code, agent.requests) == (2, [])
    assert re.search(f"did you mean .*{own}", result.stderr)


def test_idempotency_key_is_accepted_by_a_command_that_takes_keys(run_cli, agent):
    run_cli("vm create web --image debian --key order-17.key")
    assert agent.requests[0].headers["Idempotency-Key"] == "order-17.key"


def test_refused_token_is_answered_with_the_option_for_the_token_of_the_webhook(run_cli, agent):
    agent.on("POST", "/v1/alert-channels", (401, {"code": "token-invalid", "detail": "invalid token"}))
    result = run_cli(f"{WEBHOOK} --endpoint https://chat.example --token abc")
    assert (result.code, "did you mean --bearer-token?" in result.stderr) == (3, True)


@pytest.mark.parametrize(("option", "words"), [("url", r"\bURL\b|https?://"), ("ca", r"\bCA\b.*PEM")])
def test_each_command_with_an_optional_address_or_ca_is_checked(option, words):
    """A required one needs no check: without it, the command is refused."""
    commands = {
        command["name"]
        for command in COMMANDS
        for field in command["fields"]
        if re.search(words, field["help"]) and not field.get("required")
    }
    assert commands
    assert commands <= OWN_OPTIONS[option].keys()
