"""An Airflow DAG for each way to run a job and each scenario of airflow_scheduler_test.go."""

import os
import signal
from datetime import timedelta
from pathlib import Path
from typing import Any, NoReturn

from airflow.providers.standard.sensors.time_delta import TimeDeltaSensor
from airflow.sdk import DAG, Context, get_current_context, get_parsing_context, task

from ha_dispatcher_airflow._outcome import Outcome
from ha_dispatcher_airflow.operators import HaDispatcherSubmitOperator

HOME = Path(os.environ["AIRFLOW_HOME"])


def record_worker(context: Context) -> None:
    (HOME / "jobs" / context["ti"].dag_id / "worker").write_text(f"{os.getppid()} {os.getpid()}")


def die_on_first_try(context: Context, result: object) -> None:
    if context["ti"].try_number == 1:
        os.kill(os.getpid(), signal.SIGKILL)


class DiesBeforeDeferring(HaDispatcherSubmitOperator):
    def defer(self, **arguments: Any) -> NoReturn:
        die_on_first_try(get_current_context(), None)
        super().defer(**arguments)


SCENARIOS: dict[str, dict[str, Any]] = {
    "retry": {"retries": 1},
    "clear": {},
    "mark": {},
    "timeout": {"retries": 1, "execution_timeout": timedelta(minutes=1)},
    "worker": {"retries": 1, "pre_execute": record_worker},
    "success": {"retries": 1, "post_execute": die_on_first_try},
    "leader": {},
    "triggerer": {},
    "mapped": {},
    "sigterm": {"retries": 2, "pre_execute": record_worker, "kill_on_sigterm": False},
    "several": {"retries": 2},
}


class DefersTwice(HaDispatcherSubmitOperator):
    def execute_complete(self, context: Context, event: Outcome) -> str:
        driver_id = super().execute_complete(context, event)
        if context["ti"].xcom_pull(key="first"):
            return driver_id
        context["ti"].xcom_push("first", driver_id)
        return self.execute(context)


def load_tables(command: str) -> None:
    """The first try dies after two jobs. The second has another table in second place, and the third adds one."""
    context = get_current_context()
    for table in {1: "ab", 2: "ac", 3: "abc"}[context["ti"].try_number]:
        HaDispatcherSubmitOperator(task_id="load", command=f"{command} {table}", deferrable=True).execute(context)
    die_on_first_try(context, None)


def add_task(way: str, scenario: str) -> None:
    command = f"exec bash {HOME}/dags/job.sh {HOME}/jobs/{way}_{scenario}"
    if way == "bash":
        example = (HOME / "bash_example.py").read_text()
        exec(example.replace("--upload /opt/jobs/report.py", f'--command="{command}"'), {})
    elif (way, scenario) == ("deferred", "worker"):
        DiesBeforeDeferring(task_id="report", command=command, deferrable=True)
    elif (way, scenario) == ("deferred", "several"):
        DefersTwice(task_id="report", command=command, deferrable=True)
    elif scenario == "several":
        task(task_id="report")(load_tables)(command)
    elif scenario == "mapped":
        mapped = HaDispatcherSubmitOperator.partial(task_id="report", deferrable=way == "deferred")
        # flock makes the two jobs take turns.
        mapped.expand(command=[command.replace("exec", f"exec flock {HOME}/jobs/{way}.lock", 1)] * 2)
    else:
        template = command.replace(f"{way}_{scenario}", "{{ ti.dag_id }}")
        HaDispatcherSubmitOperator(task_id="report", command=template, deferrable=way == "deferred")


for way in ("bash", "plain", "deferred"):
    for scenario, arguments in SCENARIOS.items():
        dag_id = f"{way}_{scenario}"
        if get_parsing_context().dag_id in (None, dag_id):
            with DAG(dag_id, default_args={"retry_delay": timedelta(0), **arguments}, is_paused_upon_creation=False):
                add_task(way, scenario)
                if scenario == "clear":  # while the DAG run goes on, a clear changes only max_tries
                    TimeDeltaSensor(task_id="linger", delta=timedelta(days=1), mode="reschedule", poke_interval=3600)
