"""Passes on_kill to operators inside another task, such as a @task, because Airflow tells only the task's own operator."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from airflow.sdk import BaseOperator, Context

_SECONDS_FOR_KILL = 5.0  # a thread may be waiting for a lock that the interrupted code holds, such as the log's


class _Relay:
    """Takes the place of a task's on_kill. Unlike a signal handler, it can be installed from any thread."""

    def __init__(self, on_kill: Callable[[], None]) -> None:
        self._on_kill = on_kill
        self.operators: dict[object, BaseOperator] = {}
        self.called = False

    def __call__(self) -> None:
        self.called = True
        # Each waits for its driver's end, but Airflow sends SIGKILL after five seconds.
        threads = [threading.Thread(target=operator.on_kill) for operator in self.operators.copy().values()]
        for thread in threads:
            thread.start()
        self._on_kill()
        for thread in threads:
            thread.join(_SECONDS_FOR_KILL)


_lock = threading.Lock()


@contextmanager
def stopping_with_task(operator: BaseOperator, context: Context) -> Iterator[None]:
    """Call an operator's on_kill when its task is stopped, or at once if that has happened."""
    task = context["ti"].task
    if task is operator:
        yield
        return
    with _lock:
        relay = task.on_kill
        if not isinstance(relay, _Relay):
            relay = task.on_kill = _Relay(relay)  # type: ignore[method-assign]
    call = object()
    relay.operators[call] = operator
    try:
        if relay.called:
            operator.on_kill()
        yield
    finally:
        del relay.operators[call]
