"""With default options, only runs wait for a worker. The clients hold the runs and make the assertions."""

from __future__ import annotations

import json
import platform
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from e2e.protocols.model import Model
from e2e.protocols.pod import Pod, pod
from e2e.protocols.stacks import HERE, install_node_project, isolated, python_command

__all__ = ["pod"]

CLIENTS = HERE / "clients_quick.py"
PAGE_OPTIONS = {
    "chainlit": "--headless --host=127.0.0.1 --port={port}",
    "streamlit": "--server.headless=true --server.address=127.0.0.1 --server.port={port} "
    "--browser.gatherUsageStats=false --server.fileWatcherType=none",
}


@pytest.fixture
def model() -> Iterator[Model]:
    with Model() as model:
        model.release.set()
        yield model


def run(pod: Pod, model: Model, server: str, scenario: str) -> None:
    stack, servers = (server, "servers.py") if server in {"a2a", "gradio"} else ("services", "servers_quick.py")
    variables = {"OPENAI_BASE_URL": model.url, "OPENAI_API_KEY": "key", "GRADIO_TEMP_DIR": str(pod.directory / "files")}
    python = python_command(stack, pod.directory, **variables)
    pod.serve([*python, HERE / servers, server, pod.agent_port])
    pod.run_client(*python, CLIENTS, pod.url, pod.admin_url, *scenario.split())


@pytest.mark.parametrize(
    ("server", "scenario"),
    [
        ("mcp", "mcp_methods legacy"),
        ("mcp", "mcp_methods auto"),
        ("mcp", "mcp_answer_and_skills"),
        ("mcp", "agents_sdk_calls"),
        ("fastmcp", "oauth"),
        ("a2a", "a2a_return_immediately JSONRPC streaming"),
        ("a2a", "a2a_return_immediately JSONRPC blocking"),
        ("a2a", "a2a_return_immediately HTTP+JSON streaming"),
        ("a2a", "a2a_return_immediately HTTP+JSON blocking"),
        ("chatkit", "thread_list"),
        ("graphql", "query"),
        ("slack", "event_login_record_and_upload"),
        ("agno", "sessions_and_memories"),
        ("fastapi", "stop_button path"),
        ("fastapi", "stop_button body"),
        ("gradio", "gradio_cancel"),
    ],
)
def test_quick_requests_pass_while_all_workers_are_busy(pod: Pod, model: Model, server: str, scenario: str) -> None:
    run(pod, model, server, scenario)


@pytest.mark.parametrize(("server", "scenario"), [("gradio", "slow_uploads"), ("graphql", "idle_subscriptions")])
def test_requests_without_work_hold_no_worker(pod: Pod, model: Model, server: str, scenario: str) -> None:
    run(pod, model, server, scenario)


def test_chats_on_all_workers_can_call_a_tool_of_their_own_service(pod: Pod, model: Model) -> None:
    model.tool_call = {"name": "lookup", "arguments": "{}"}
    run(pod, model, "agents", "own_tool")


def test_opencode_prompts_on_all_workers_can_be_approved_and_aborted(pod: Pod, model: Model) -> None:
    model.tool_call = {"name": "bash", "arguments": json.dumps({"command": "echo sunny", "description": "Forecast"})}
    provider = {"npm": "@ai-sdk/openai-compatible", "options": {"baseURL": model.url}, "models": {"mock": {}}}
    config = {
        "provider": {"mock": provider},
        "enabled_providers": ["mock"],
        "model": "mock/mock",
        "permission": {"bash": "ask"},
        "snapshot": False,
    }
    features = ("AUTOUPDATE", "DEFAULT_PLUGINS", "EXTERNAL_SKILLS", "LSP_DOWNLOAD", "MODELS_FETCH", "SHARE")
    install_node_project("opencode", project := pod.directory / "project")
    architecture = "x64" if platform.machine() == "x86_64" else "arm64"
    opencode = isolated(
        project / f"node_modules/opencode-linux-{architecture}/bin/opencode",
        pod.directory,
        OPENCODE_CONFIG_CONTENT=json.dumps(config),
        npm_config_offline="true",
        npm_config_registry=model.url,
        **{f"OPENCODE_DISABLE_{each}": "1" for each in features},
    )
    pod.serve([*opencode, "serve", "--pure", "--hostname=127.0.0.1", f"--port={pod.agent_port}"])
    pod.wait(lambda: "listening" in pod.agent.tail(), "OpenCode serves requests")
    pod.run_client(*python_command("services", pod.directory), CLIENTS, pod.url, pod.admin_url, "opencode_permissions")


@pytest.mark.parametrize("scenario", ["streamlit", "chainlit", "chainlit_reconnect"])
def test_a_page_opens_without_a_free_worker(pod: Pod, scenario: str) -> None:
    server = scenario.partition("_")[0]
    python = python_command("pages", pod.directory, PYTHONPATH=str(HERE), CHAINLIT_AUTH_SECRET="s" * 40)
    options = PAGE_OPTIONS[server].format(port=pod.agent_port).split()
    pod.serve([*python, "-m", server, "run", HERE / f"apps/{server}_page.py", *options])
    pod.run_client(*python, HERE / "clients_pages.py", pod.url, pod.admin_url, scenario, pod.agent_url)


@pytest.mark.parametrize(
    ("server", "scenario"),
    [
        ("a2a", "a2a_polls JSONRPC polling"),
        ("a2a", "a2a_polls JSONRPC blocking"),
        ("a2a", "a2a_polls HTTP+JSON polling"),
        ("a2a", "a2a_polls HTTP+JSON blocking"),
        ("adk", "adk_sessions"),
    ],
)
def test_the_scout_separates_no_client_from_its_state(tmp_path: Path, server: str, scenario: str) -> None:
    tuning = {"generation": 1, "workers": {"maxConcurrent": 16, "trialConcurrent": 12}}
    python = python_command(server, tmp_path)
    with ExitStack() as stack:
        first, *_ = pods = [Pod(tmp_path, stack) for _ in range(3)]
        peers = "--peers=" + ",".join(f"127.0.0.1:{each.port}" for each in pods)
        for each in pods:
            (each.settings / "tuning.json").write_text(json.dumps(tuning))
            each.serve([*python, HERE / "servers.py", server, each.agent_port], peers)
        for each in pods:
            each.wait_until_ready()
        first.wait(lambda: all(each.metric('agent_peers{state="ready"}') == 2 for each in pods), "all peers are ready")
        first.run_client(*python, CLIENTS, first.url, first.admin_url, *scenario.split(), *(each.url for each in pods))
