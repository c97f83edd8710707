"""Waits for a driver in Airflow's triggerer."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from airflow.sdk.execution_time.task_runner import RuntimeTaskInstance
from airflow.triggers.base import BaseTrigger, TriggerEvent
from asgiref.sync import sync_to_async

from ha_dispatcher_airflow._outcome import UNKNOWN, Outcome, outcome_of
from ha_dispatcher_airflow.hooks import HaDispatcherHook

_SECONDS_BEFORE_SECOND_WAIT = 10.0


class DriverTrigger(BaseTrigger):
    """Fires when a driver has ended."""

    def __init__(self, driver_id: str, conn_id: str, binary: str) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.driver_id = driver_id
        self.conn_id = conn_id
        self.binary = binary

    def serialize(self) -> tuple[str, dict[str, Any]]:
        arguments = {"driver_id": self.driver_id, "conn_id": self.conn_id, "binary": self.binary}
        return "ha_dispatcher_airflow.triggers.DriverTrigger", arguments

    async def run(self) -> AsyncIterator[TriggerEvent]:
        self.log.info("Waiting for %s", self.driver_id)
        outcome = await self._wait()
        if outcome["state"] == UNKNOWN:
            # The signal that stops a triggerer can reach its children first. That must not fail the task.
            self.log.warning("Lost track of %s, and will try once more: %s", self.driver_id, outcome["cause"])
            await asyncio.sleep(_SECONDS_BEFORE_SECOND_WAIT)
            outcome = await self._wait()
        if outcome["state"] != UNKNOWN:
            outcome["cause"] = ""  # the triggerer logs each event, and doesn't know the task's secrets
        yield TriggerEvent(outcome)  # type: ignore[no-untyped-call]

    async def on_kill(self) -> None:
        """Kill the driver of a task that was cleared, or marked as failed or successful."""
        # Airflow cancels this after 30 seconds, and a busy triggerer's first question about a task can take as long.
        await asyncio.shield(self._kill_unless_deferred())

    async def _kill_unless_deferred(self) -> None:
        # Airflow also calls on_kill in a triggerer that has stalled, and finds that another has taken over its triggers.
        if await sync_to_async(self._task_is_deferred)():
            self.log.info("Leaving %s alone, because its task is still deferred", self.driver_id)
            return
        kill = await sync_to_async(self._hook().start_kill)(self.driver_id)
        self.log.info("Killing %s", self.driver_id)
        await kill.wait_async()
        if not kill.succeeded():
            self.log.error("Cannot kill %s, so it may still be running: %s", self.driver_id, kill.problem())

    async def _wait(self) -> Outcome:
        status = await sync_to_async(self._hook().start)("status", "--wait", "--json", self.driver_id)
        try:
            await status.wait_async()
        finally:
            status.stop()
        return outcome_of(status)

    def _hook(self) -> HaDispatcherHook:
        return HaDispatcherHook(self.conn_id, self.binary)

    def _task_is_deferred(self) -> bool:
        ti = self.task_instance
        if ti is None:
            return False
        count = RuntimeTaskInstance.get_ti_count(
            dag_id=ti.dag_id, run_ids=[ti.run_id], task_ids=[ti.task_id], map_index=ti.map_index, states=["deferred"]
        )
        return count > 0
