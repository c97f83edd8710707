import asyncio
from unittest.mock import Mock, patch

import pytest
from airflow.sdk.execution_time.task_runner import RuntimeTaskInstance
from conftest import TOKEN, Answer, Binary, ended

from ha_dispatcher_airflow import triggers
from ha_dispatcher_airflow._process import Process
from ha_dispatcher_airflow.triggers import DriverTrigger


@pytest.fixture
def trigger(monkeypatch: pytest.MonkeyPatch) -> DriverTrigger:
    monkeypatch.setattr(triggers, "_SECONDS_BEFORE_SECOND_WAIT", 0)
    _, arguments = DriverTrigger("driver-1", "ha_dispatcher_default", "ha-dispatcher").serialize()
    return DriverTrigger(**arguments)


async def events(trigger: DriverTrigger) -> list[object]:
    return [event.payload async for event in trigger.run()]


def test_airflow_stores_neither_the_token_nor_the_drivers_output(binary: Binary, trigger: DriverTrigger) -> None:
    binary.answer("status", ended("FAILED", reason="no input", properties={"a": "b"}))
    assert asyncio.run(events(trigger)) == [{"state": "FAILED", "cause": ""}]
    assert TOKEN not in repr(trigger.serialize())


def test_an_interrupted_wait_is_no_outcome(binary: Binary, trigger: DriverTrigger) -> None:
    binary.answer("status", Answer(error="stopped waiting", code=4), ended("FINISHED"))
    assert asyncio.run(events(trigger)) == [{"state": "FINISHED", "cause": ""}]


def test_a_lasting_error_is_reported(binary: Binary, trigger: DriverTrigger) -> None:
    binary.answer("status", Answer(error="revoked", code=1))
    assert asyncio.run(events(trigger)) == [{"state": "UNKNOWN", "cause": "revoked (exit code 1)"}]


def test_a_shutdown_ends_the_wait_but_not_the_driver(binary: Binary, trigger: DriverTrigger, monkeypatch: pytest.MonkeyPatch) -> None:
    binary.answer("status", Answer(hang=True))
    monkeypatch.setattr(Process, "wait_async", Mock(side_effect=asyncio.CancelledError))
    with patch.object(Process, "stop", autospec=True, side_effect=Process.stop) as stop, pytest.raises(asyncio.CancelledError):
        asyncio.run(events(trigger))
    [status] = stop.call_args.args
    assert status.wait(60)
    assert not binary.killed()


@pytest.mark.parametrize(("deferred", "killed"), [(0, {"driver-1"}), (1, set())])
def test_on_kill_spares_the_driver_of_a_task_that_is_still_deferred(
    binary: Binary, trigger: DriverTrigger, deferred: int, killed: set[str]
) -> None:
    trigger.task_instance = Mock(task=None)
    with patch.object(RuntimeTaskInstance, "get_ti_count", return_value=deferred):
        asyncio.run(trigger.on_kill())
    assert binary.killed() == killed


def test_the_kill_goes_on_when_airflow_stops_waiting_for_it(binary: Binary, trigger: DriverTrigger) -> None:
    async def cancel_on_kill() -> None:
        on_kill = asyncio.create_task(trigger.on_kill())
        await asyncio.sleep(0)
        on_kill.cancel()
        await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()})

    asyncio.run(cancel_on_kill())
    assert binary.killed() == {"driver-1"}
