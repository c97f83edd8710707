import pytest
from airflow.sdk.providers_manager_runtime import ProvidersManagerTaskRuntime
from conftest import TOKEN, Answer, Binary

from ha_dispatcher_airflow.hooks import HaDispatcherHook


def test_airflow_knows_the_type_of_the_connection() -> None:
    assert "ha_dispatcher" in ProvidersManagerTaskRuntime().hooks  # type: ignore[no-untyped-call]


def test_only_the_connections_token_is_passed_and_not_as_an_argument(binary: Binary, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HA_DISPATCHER_TOKEN_FILE", "of-another-cluster")
    binary.connect(host="h1", password=TOKEN, extra={"ca": "ca.pem"})
    HaDispatcherHook().start("status").wait()
    [call] = binary.calls("status")
    assert call["args"] == ["--ca=ca.pem", "--token-file=/dev/stdin", "--server=h1"]
    assert call["stdin"] == TOKEN
    assert "HA_DISPATCHER_TOKEN_FILE" not in call["variables"]


def test_the_port_applies_to_servers_without_one(binary: Binary) -> None:
    binary.connect(host="h1, h2:1,[::1],https://proxy/spark", port=9)
    HaDispatcherHook().start("status").wait()
    assert binary.calls("status")[0]["args"] == ["--server=h1:9,h2:1,[::1]:9,https://proxy:9/spark"]


def test_a_connection_needs_a_host(binary: Binary) -> None:
    binary.connect(password=TOKEN)
    with pytest.raises(ValueError, match="has no host"):
        HaDispatcherHook().start("status")


def test_the_page_is_on_a_healthy_node_unless_the_connection_names_a_ui(binary: Binary) -> None:
    binary.answer("cluster", Answer({"nodes": [{"webui": "http://h1", "healthy": False}, {"webui": "http://h2", "healthy": True}]}))
    assert HaDispatcherHook().page_of("driver-1") == "http://h2/driver/driver-1"
    binary.connect(host="h1", extra={"ui_url": "https://proxy/ui/"})
    assert HaDispatcherHook().page_of("driver-1") == "https://proxy/ui/driver/driver-1"
