"""The operator that runs a job."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from functools import cached_property, partial
from typing import Any

from airflow.sdk import BaseOperator, Context
from airflow.sdk.configuration import conf as airflow_conf
from airflow.sdk.exceptions import AirflowException, TaskDeferralTimeout

from ha_dispatcher_airflow._outcome import UNKNOWN, Outcome, outcome_of
from ha_dispatcher_airflow._process import Process
from ha_dispatcher_airflow.hooks import HaDispatcherHook
from ha_dispatcher_airflow.links import DRIVER_URL, DriverLink
from ha_dispatcher_airflow.triggers import DriverTrigger

DRIVER_ID = "driver_id"

_DEFAULT_DEFERRABLE = airflow_conf.getboolean("operators", "default_deferrable", fallback=False)
_SECONDS_FOR_LAST_OUTPUT = 60.0
_SECONDS_FOR_LAST_REPLY = 3.0  # Airflow sends SIGKILL five seconds after SIGTERM
_RESERVED_OPTIONS = {
    *("--wait", "--follow", "-f", "--kill-on-signal", "--json", "--dry-run"),
    *("--run-name", "--run-generation", "--idempotency-key", "--server", "--context", "--token-file"),
}


class HaDispatcherSubmitOperator(BaseOperator):
    """Runs a Spark application or a shell command as a driver, and succeeds if the driver does. Returns the driver's id.

    :param application: the jar or .py file
    :param application_args: its arguments
    :param command: a shell command to run instead of an application
    :param java_class: the main class of the jar
    :param name: the driver's name
    :param conf: Spark properties
    :param env_vars: the driver's environment variables
    :param options: other flags of `ha-dispatcher submit`, such as ["--upload", "--queue=etl"]
    :param conn_id: the Connection to the cluster
    :param binary: the name or path of the program, on workers and triggerers
    :param deferrable: wait in the triggerer, without holding a worker
    """

    template_fields: Sequence[str] = (
        "application",
        "application_args",
        "command",
        "java_class",
        "name",
        "conf",
        "env_vars",
        "options",
        "conn_id",
    )
    operator_extra_links = (DriverLink(),)

    def __init__(
        self,
        *,
        application: str | None = None,
        application_args: Sequence[object] | None = None,
        command: str | None = None,
        java_class: str | None = None,
        name: str | None = None,
        conf: Mapping[str, object] | None = None,
        env_vars: Mapping[str, object] | None = None,
        options: Sequence[object] | None = None,
        conn_id: str = HaDispatcherHook.default_conn_name,
        binary: str = "ha-dispatcher",
        deferrable: bool = _DEFAULT_DEFERRABLE,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)
        self.application = application
        self.application_args = application_args
        self.command = command
        self.java_class = java_class
        self.name = name
        self.conf = conf
        self.env_vars = env_vars
        self.options = options
        self.conn_id = conn_id
        self.binary = binary
        self.deferrable = deferrable
        self._submission: Process | None = None
        self._stopped = False

    @cached_property
    def hook(self) -> HaDispatcherHook:
        return HaDispatcherHook(self.conn_id, self.binary)

    def execute(self, context: Context) -> str:
        driver_id, run = self._submit(context)
        if run == "attached" and self.deferrable and not self._is_retry(context):
            # The task was cleared while it was deferred. Airflow doesn't wait for the old trigger to kill this driver.
            self._kill(driver_id)
            driver_id, run = self._submit(context)
        self._publish(context, driver_id)
        self._fail_if_stopped()
        if self.deferrable and run != "succeeded":
            self.defer(
                trigger=DriverTrigger(driver_id, self.conn_id, self.binary),
                method_name="execute_complete",
                kwargs={"driver_id": driver_id},
                timeout=self._time_left(context),
            )
        with self._logging_output(driver_id):
            outcome = self._wait(driver_id)
        return _result(driver_id, outcome)

    def execute_complete(self, context: Context, driver_id: str, event: Outcome) -> str:
        """Finish a deferred task."""
        if event["state"] != UNKNOWN:
            with self._logging_output(driver_id):
                self.log.info("%s %s", driver_id, event["state"])
        return _result(driver_id, event)

    def resume_execution(self, next_method: str, next_kwargs: dict[str, Any] | None, context: Context) -> Any:
        """Kill the driver if the task has timed out while it was deferred, because Airflow then calls no on_kill."""
        try:
            return super().resume_execution(next_method, next_kwargs, context)
        except TaskDeferralTimeout:
            ti = context["ti"]
            self._kill(ti.xcom_pull(task_ids=ti.task_id, key=DRIVER_ID, map_indexes=ti.map_index))
            raise

    def on_kill(self) -> None:
        """Kill the driver, and wait for its end."""
        self._stopped = True
        if self._submission is None:
            return
        self._submission.wait(_SECONDS_FOR_LAST_REPLY)
        self._submission.stop()
        driver_id = self._submission.reply().get("submissionId")
        if driver_id:
            self._kill(driver_id)
        else:
            self.log.warning("The cluster has not confirmed the submission. If this task has a driver, it keeps running")

    def _submit(self, context: Context) -> tuple[str, str]:
        """Return the id of the run's driver, and what the cluster has decided: started, attached or succeeded."""
        self._fail_if_stopped()
        self._submission = self.hook.start("submit", "--json", *_run_flags(context), *self._job_arguments(), detached=True)
        if self._stopped:  # on_kill came just too early to see the submission
            self.on_kill()
        self._submission.wait()
        self._fail_if_stopped()
        if not self._submission.succeeded():
            raise AirflowException(f"The submission failed: {self._submission.problem()}")
        for line in self._submission.messages().splitlines():
            self.log.info("%s", line)
        reply = self._submission.reply()
        self.log.info("%s: %s", reply["submissionId"], reply["run"])
        return reply["submissionId"], reply["run"]

    def _job_arguments(self) -> list[str]:
        if bool(self.application) == bool(self.command):
            raise ValueError("set either application or command")
        values = {"--command": self.command, "--class": self.java_class, "--name": self.name}
        arguments = [f"{flag}={value}" for flag, value in values.items() if value]
        arguments += [f"--conf={key}={_property(value)}" for key, value in (self.conf or {}).items()]
        arguments += [f"--env={key}={value}" for key, value in (self.env_vars or {}).items()]
        for option in _words("options", self.options):
            flag = option.partition("=")[0]
            if flag in _RESERVED_OPTIONS:
                raise ValueError(f"options cannot contain {flag}, because the operator decides that")
            arguments.append(option)
        arguments.append("--")
        if self.application:
            arguments.append(str(self.application))
        return arguments + _words("application_args", self.application_args)

    def _is_retry(self, context: Context) -> bool:
        ti = context["ti"]
        tries_before_clear = ti.max_tries - (self.retries or 0)
        return ti.try_number > tries_before_clear + 1

    def _time_left(self, context: Context) -> timedelta | None:
        if not self.execution_timeout:
            return None
        left = context["ti"].start_date + self.execution_timeout - datetime.now(timezone.utc)
        return max(left, timedelta(seconds=1))

    def _publish(self, context: Context, driver_id: str) -> None:
        context["ti"].xcom_push(DRIVER_ID, driver_id)
        page = self.hook.page_of(driver_id)
        if page:
            context["ti"].xcom_push(DRIVER_URL, page)
            self.log.info("The driver's page: %s", page)

    def _wait(self, driver_id: str) -> Outcome:
        def log_progress(line: str) -> None:
            if not line.startswith("Error: "):  # the task's exception says how it has ended
                self.log.info("%s", line)

        # Only without --json does the command say what the driver is waiting for.
        _finish(self.hook.start("status", "--wait", driver_id, on_stderr=log_progress))
        self._fail_if_stopped()
        status = self.hook.start("status", "--wait", "--json", driver_id)
        _finish(status)
        return outcome_of(status)

    @contextmanager
    def _logging_output(self, driver_id: str) -> Iterator[None]:
        """Copy the driver's output to the task's log. Missing output never fails the task."""
        info = partial(self.log.info, "%s")
        warn = partial(self.log.warning, "%s")
        follow = partial(self.hook.start, "logs", "--follow", on_stdout=info, on_stderr=warn)
        streams = [follow(driver_id), follow("--stderr", driver_id)]
        try:
            yield
            if not all(stream.wait(_SECONDS_FOR_LAST_OUTPUT) for stream in streams):
                self.log.warning("Stopped waiting for the rest of the output; to see it, run: ha-dispatcher logs %s", driver_id)
        finally:
            for stream in streams:
                stream.stop()

    def _kill(self, driver_id: str) -> None:
        kill = self.hook.start_kill(driver_id)
        self.log.info("Killing %s", driver_id)
        kill.wait()
        if not kill.succeeded():
            self.log.error("Cannot kill %s, so it may still be running: %s", driver_id, kill.problem())

    def _fail_if_stopped(self) -> None:
        # After SIGTERM, Airflow calls on_kill and lets execute go on.
        if self._stopped:
            raise AirflowException("Airflow has stopped the task")


def _run_flags(context: Context) -> list[str]:
    """Name the task's run, in the same way as the command in docs/workflows.md."""
    ti = context["ti"]
    return [
        f"--run-name={ti.dag_id}/{ti.task_id}/{ti.map_index}/{ti.run_id}",
        # A clear raises max_tries, and a retry doesn't. The date tells a deleted DAG run from a new one with the same id.
        f"--run-generation={ti.max_tries}/{context['dag_run'].start_date}",
    ]


def _words(parameter: str, values: Sequence[object] | None) -> list[str]:
    if isinstance(values, str):
        raise TypeError(f"{parameter} must be a list, not a string")
    return [str(value) for value in values or ()]


def _property(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _finish(process: Process) -> None:
    try:
        process.wait()
    finally:
        process.stop()


def _result(driver_id: str, outcome: Outcome) -> str:
    if outcome["state"] == UNKNOWN:
        raise AirflowException(f"The state of {driver_id} is unknown, and it may still be running: {outcome['cause']}")
    if outcome["state"] != "FINISHED":
        raise AirflowException(f"{driver_id} ended as {outcome['state']}: {outcome['cause']}")
    return driver_id
