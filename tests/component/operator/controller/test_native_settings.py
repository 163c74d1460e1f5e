"""The framework's own settings file: written with `tuning.json`, based on the user's, restored, and always valid."""

from __future__ import annotations

import json
from typing import Any

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import CONFIG_MAPS
from tests.support.controller.base_file import BASE, put_base
from tests.support.controller.stage import TEMPLATE, Stage

TUNING: dict[str, Any] = {
    "workers": {"mode": "Off", "initial": 7},
    "cache": {"mode": "Off", "initial": "100Mi", "ttlSeconds": {"initial": 600}},
    "circuitBreaker": {"mode": "Off"},
}
DELIVERY = {"mode": "Restart", "minRestartIntervalSeconds": 60, "baseConfigMap": {"name": "mine"}}


def base_of(stage: Stage) -> dict[str, Any]:
    return stage.get(CONFIG_MAPS.path(stage.namespace, "mine"))


def native(stage: Stage, file: str = "aiecs.env") -> str:
    return str(stage.config_map()["data"].get(file, ""))


def workers(stage: Stage) -> list[str]:
    return [line for line in native(stage).splitlines() if line.startswith("TOOL_EXECUTOR_MAX_WORKERS=")]


def later(stage: Stage) -> None:
    """Advance the clock until another restart is allowed."""
    stage.now += 120


def tuning_with(workers_initial: int) -> dict[str, Any]:
    return TUNING | {"workers": {"mode": "Off", "initial": workers_initial}}


async def test_both_files_are_written_together_and_the_base_is_unchanged(stage: Stage) -> None:
    put_base(stage, BASE)
    before = base_of(stage)
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.until(lambda: stage.find(CONFIG_MAPS.path(stage.namespace, "one-settings")), "the settings")
    made = stage.config_map()
    (entry,) = [each for each in made["metadata"]["managedFields"] if each["manager"] == "agentscaler"]
    assert entry["operation"] == "Update"
    assert json.loads(made["data"]["tuning.json"]) == {
        "generation": 1,
        "workers": {"maxConcurrent": 7},
        "cache": {"maxBytes": 100 * 2**20, "ttlSeconds": 600},
    }
    assert made["data"]["aiecs.env"] == (
        "# mine\nOPENAI_API_KEY=secret\nTOOL_EXECUTOR_MAX_WORKERS=7\nTOOL_EXECUTOR_TIMEOUT=20\n"
        "TOOL_EXECUTOR_CACHE_SIZE=1000\nTOOL_EXECUTOR_CACHE_TTL=600\n"
    )
    await stage.settle()
    assert stage.condition("NativeSettings")["reason"] == "Rendered"
    assert stage.status()["effective"]["delivery"]["baseConfigMap"] == {"name": "mine", "key": "aiecs.env"}
    assert stage.config_map()["metadata"]["resourceVersion"] == made["metadata"]["resourceVersion"], "one write"
    assert base_of(stage) == before
    writes = stage.writes()
    await stage.tick(6)
    assert stage.writes() == writes, "nothing is written in the steady state"


async def test_changed_base_is_rendered_with_a_new_generation(stage: Stage) -> None:
    put_base(stage, BASE)
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    old = stage.tuning()
    put_base(stage, BASE.replace("TIMEOUT=20", "TIMEOUT=90"))
    later(stage)
    await stage.until(lambda: "TOOL_EXECUTOR_TIMEOUT=90" in native(stage), "the changed base")
    assert workers(stage) == ["TOOL_EXECUTOR_MAX_WORKERS=7"]
    assert stage.tuning() == old | {"generation": old["generation"] + 1}, "pods must reload the file"
    assert not [note for reason, note in stage.events() if reason == "Restored"], (
        "the settings ConfigMap was not edited"
    )
    await stage.settle()


async def test_invalid_base_keeps_the_last_valid_file_and_tuning_continues(stage: Stage) -> None:
    put_base(stage, BASE)
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    good = native(stage)
    put_base(stage, BASE + "this is no assignment\n")
    later(stage)
    await stage.until(lambda: stage.condition("NativeSettings")["reason"] == "BaseBroken", "BaseBroken")
    condition = stage.condition("NativeSettings")
    assert condition["status"] == "False"
    assert (
        "ConfigMap mine, key aiecs.env, line 5: the line is not of the form KEY=value. Correct the file"
        in condition["message"]
    )
    assert native(stage) == good
    assert stage.conditions()["Ready"] == "True"
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=tuning_with(9))
    stage.now += 120
    await stage.until(lambda: workers(stage) == ["TOOL_EXECUTOR_MAX_WORKERS=9"], "the new worker count")
    assert native(stage) == good.replace("WORKERS=7", "WORKERS=9")
    stage.start()  # this operator has never seen the valid base
    await stage.tick(3)
    assert native(stage) == good.replace("WORKERS=7", "WORKERS=9")
    put_base(stage, BASE.replace("TIMEOUT=20", "TIMEOUT=33"))
    later(stage)
    await stage.until(lambda: "TOOL_EXECUTOR_TIMEOUT=33" in native(stage), "the corrected base")
    await stage.until(lambda: stage.condition("NativeSettings")["status"] == "True", "the condition cleared")


async def test_initially_invalid_base_writes_no_file_and_pods_start(stage: Stage) -> None:
    put_base(stage, "TOOL_EXECUTOR_MAX_WORKERS=many\n")
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    assert set(stage.config_map()["data"]) == {"tuning.json"}
    assert "TOOL_EXECUTOR_MAX_WORKERS must be a whole number" in stage.condition("NativeSettings")["message"]


async def test_missing_base_or_key_is_reported_with_the_remedy(stage: Stage) -> None:
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    assert stage.condition("NativeSettings")["reason"] == "BaseNotFound"
    assert "ConfigMap mine does not exist. Create it" in stage.condition("NativeSettings")["message"]
    put_base(stage, BASE, key="another.env")
    later(stage)
    await stage.until(
        lambda: "has no key aiecs.env" in stage.condition("NativeSettings")["message"],
        "the missing key in the condition",
    )
    stage.apply(
        framework="aiecs",
        delivery=DELIVERY | {"baseConfigMap": {"name": "mine", "key": "another.env"}},
        tuning=TUNING,
    )
    later(stage)
    await stage.until(lambda: "OPENAI_API_KEY=secret" in native(stage), "the file of the other key")


async def test_manually_edited_native_file_is_restored(stage: Stage) -> None:
    put_base(stage, BASE)
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    was, text = stage.tuning(), native(stage)
    edited = {"data": {"aiecs.env": text.replace("WORKERS=7", "WORKERS=700")}}
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-settings"), edited)
    await stage.until(lambda: native(stage) == text, "the restored file")
    assert stage.tuning() == was, "the generation is kept, because pods read this file only at startup"
    assert ("Restored", "Restored aiecs.env after a change outside the operator.") in stage.events()


async def test_a_restart_setting_is_reported_and_not_written_to_running_pods(stage: Stage) -> None:
    put_base(stage, BASE)
    stage.apply(framework="aiecs", delivery={"baseConfigMap": {"name": "mine"}}, tuning=TUNING)
    await stage.settle()
    assert native(stage) == BASE.replace("WORKERS=3", "WORKERS=64"), "only the pool is written, for workers.max"
    condition = stage.condition("NativeSettings")
    assert (condition["status"], condition["reason"]) == ("False", "RestartNeeded")
    assert "reads TOOL_EXECUTOR_CACHE_SIZE, TOOL_EXECUTOR_CACHE_TTL only at startup" in condition["message"]
    assert "delivery.mode: Restart" in condition["message"]
    assert stage.tuning()["workers"] == {"maxConcurrent": 7}, "tuning.json is still written for agents that reload it"


async def test_variable_that_overrides_the_file_is_reported(stage: Stage) -> None:
    (container,) = TEMPLATE["spec"]["containers"]
    given = {**container, "env": [{"name": "TOOL_EXECUTOR_MAX_WORKERS", "value": "4"}, {"name": "OTHER", "value": "x"}]}
    template = {"spec": {"containers": [given]}}
    stage.apply(framework="aiecs", delivery={"mode": "Restart"}, tuning=TUNING, template=template)
    await stage.settle()
    condition = stage.condition("NativeSettings")
    assert (condition["status"], condition["reason"]) == ("Unknown", "Shadowed"), "the agent's loader decides"
    assert condition["message"].startswith("The pod template sets TOOL_EXECUTOR_MAX_WORKERS, which may override the")
    # In Hot mode, the user is expected to set the variables that are not pools.
    template = {"spec": {"containers": [{**container, "env": [{"name": "TOOL_EXECUTOR_CACHE_TTL", "value": "60"}]}]}}
    stage.apply(framework="aiecs", tuning=TUNING, template=template)
    await stage.until(lambda: stage.condition("NativeSettings")["reason"] == "RestartNeeded", "no other advice")


async def test_dotnet_settings_are_merged_into_appsettings(stage: Stage) -> None:
    put_base(
        stage, '{ // mine\n "performance": {"maxConcurrentAgents": 100, "TimeoutSeconds": 30}, }', "appsettings.json"
    )
    stage.apply(framework="genericagents", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    assert json.loads(native(stage, "appsettings.json")) == {
        "performance": {
            "maxConcurrentAgents": 7,
            "TimeoutSeconds": 30,
            "CacheExpirationMinutes": 10,
        }
    }


async def test_a_restart_rolls_once_for_both_files(stage: Stage) -> None:
    put_base(stage, BASE)
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    await stage.settle()
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=tuning_with(9))
    put_base(stage, BASE.replace("TIMEOUT=20", "TIMEOUT=90"))
    later(stage)
    await stage.until(lambda: workers(stage) == ["TOOL_EXECUTOR_MAX_WORKERS=9"], "both changes")
    assert "TOOL_EXECUTOR_TIMEOUT=90" in native(stage)
    generation = stage.tuning()["generation"]
    await stage.settle()
    annotations = stage.deployment()["spec"]["template"]["metadata"]["annotations"]
    assert annotations["agentscaler.dev/settings-generation"] == str(generation)


async def test_file_is_removed_when_the_framework_changes(stage: Stage) -> None:
    stage.apply(framework="agentflow", tuning=TUNING)
    await stage.settle()
    assert "worker_pool_size = 7" in native(stage, "agentflow.toml")
    assert 'state_cache_ttl = "600s"' in native(stage, "agentflow.toml")
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-settings"), {"data": {"theirs.txt": "x"}})
    stage.apply(framework="generic", tuning=TUNING)
    await stage.until(lambda: "agentflow.toml" not in stage.config_map()["data"], "removal of the old file")
    assert stage.config_map()["data"]["theirs.txt"] == "x"
    assert stage.condition("NativeSettings")["reason"] == "NotNeeded"


async def test_cache_entry_limit_follows_the_observed_entry_size(stage: Stage) -> None:

    stage.agents.values |= {SignalName.CACHE_BYTES: 40.0 * 2**20, SignalName.CACHE_ENTRIES: 400.0}
    stage.apply(framework="agentflow", tuning=TUNING)
    await stage.settle()
    assert "state_cache_size = 1000" in native(stage, "agentflow.toml"), "100Mi divided by 0.1Mi per entry"
    made = stage.config_map()["metadata"]["resourceVersion"]
    stage.agents.values[SignalName.CACHE_ENTRIES] = 350.0
    await stage.tick(4)
    assert stage.config_map()["metadata"]["resourceVersion"] == made, "a small change does not rewrite the file"
    stage.agents.values[SignalName.CACHE_ENTRIES] = Health.STALE
    await stage.tick(4)
    stage.start()  # Neither a gap in the metrics nor an operator restart rewrites the file.
    await stage.tick(4)
    assert stage.config_map()["metadata"]["resourceVersion"] == made
    stage.agents.values[SignalName.CACHE_ENTRIES] = 100.0
    await stage.until(
        lambda: "state_cache_size = 250" in native(stage, "agentflow.toml"), "entries four times as large"
    )


async def test_framework_change_with_an_invalid_base_removes_the_old_file(stage: Stage) -> None:
    put_base(stage, "[runner]\nworker_pool_size = 3\n", key="agentflow.toml")
    stage.apply(framework="agentflow", delivery={"baseConfigMap": {"name": "mine"}}, tuning=TUNING)
    await stage.settle()
    assert "worker_pool_size = 7" in native(stage, "agentflow.toml")
    put_base(stage, "no assignment\n")
    stage.apply(framework="aiecs", delivery=DELIVERY, tuning=TUNING)
    later(stage)
    await stage.until(lambda: stage.condition("NativeSettings")["reason"] == "BaseBroken", "BaseBroken")
    await stage.until(lambda: set(stage.config_map()["data"]) == {"tuning.json"}, "no file of either")
    assert not [note for reason, note in stage.events() if reason == "Restored"]
