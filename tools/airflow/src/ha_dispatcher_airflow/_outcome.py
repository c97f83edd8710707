"""How a driver has ended."""

from typing import TypedDict

from ha_dispatcher_airflow._process import Process

UNKNOWN = "UNKNOWN"


class Outcome(TypedDict):
    """The cause may quote the driver's output, unless the state is UNKNOWN."""

    state: str
    cause: str


def outcome_of(status: Process) -> Outcome:
    """Interpret a `status --wait --json` that has ended. Its exit code is not enough, because 1 can also mean a refused request."""
    driver = status.reply()
    if not driver.get("finishedAt"):
        return Outcome(state=UNKNOWN, cause=status.problem())
    cause = driver.get("reason", "")
    attempts = driver.get("attempts") or [{}]
    excerpt = attempts[-1].get("failure", {}).get("stderr", "").strip()
    if excerpt not in cause:
        cause = f"{cause}\n{excerpt}"
    return Outcome(state=driver["state"], cause=cause)
