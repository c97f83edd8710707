"""Writes the dispatcher's data, at the top of TARGET. Usage: dispatcher.py PROGRAM TARGET RAFT_PORT RAFT_PORT RAFT_PORT"""

import json
import os
import time
from pathlib import Path

from clusters import RAFT, SMALL, Cluster, forever, now, until, write

SETTINGS = "--conf spark.mesos.dispatcher.awaitMigration=true --conf spark.mesos.dispatcher.preemptAfter=1s"
TOO_LARGE = "--cores 100"
# This job has every part of a fingerprint except a command.
SPARK_JOB = {
    "action": "CreateSubmissionRequest", "clientSparkVersion": "3.5.1", "appResource": "local:/opt/app.jar", "mainClass": "a.B",
    "appArgs": ["", "Zoë"], "environmentVariables": {"A": "b"},
    "sparkProperties": {
        "spark.app.name": "run-spark", "spark.driver.cores": "100", "spark.executor.memory": "1g", "spark.executorEnv.C": "d",
        "spark.files": "http://files/a,http://files/b", "spark.mesos.dispatcher.queue": "urgent", "spark.sql.shuffle.partitions": "7",
    },
}


class Dispatcher(Cluster):
    def found(self) -> None:
        self.began = now()
        self.mesos = self.spawn("mesos", "mesos --port 0 --resources cpus:8;mem:16384")["url"].replace("http", "mesos")
        for node in RAFT:
            self.start(node, SETTINGS)
        until(lambda: "3 of 3 voters healthy" in self.run("cluster health", check=False))
        properties = {"spark.app.name": "imported", "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "100"}
        submission = {"sparkProperties": properties}
        driver = {"id": "driver-20260101000000-0001", "state": "QUEUED", "digest": "a" * 32, "submission": submission}
        left_out = {"digests": {"driver-20260101000000-0002": "b" * 32}, "last": True}
        for part in {"drivers": [driver]}, {"leftOut": left_out}, {"complete": True}:
            self.call("/v1/admin/import", {"frameworkId": "imported-framework", **part})
        self.await_health()

    def times(self, schedule: str) -> str:
        return self.run(f"schedule times {schedule} --json --from {self.began} --to {now()}")

    def go_back_in_time(self) -> None:
        """Leaves an adopted driver, and uncertain times."""
        self.run(f"schedule set uncertain --cron '@every 2s' --timezone UTC -- {SMALL} --command true")
        self.run("queue pause urgent")
        adopted = self.submit("adopted", forever(), SMALL + " --queue urgent")
        self.run("cluster snapshot save earlier.snap")
        self.run("queue resume urgent")
        self.await_state(adopted, "RUNNING")
        time.sleep(5)
        self.run("cluster snapshot restore earlier.snap --yes")
        self.await_health()
        self.await_state(adopted, "RUNNING")
        self.run("queue resume urgent")
        until(lambda: '"uncertain"' in self.times("uncertain"))
        self.run("schedule pause uncertain")

    def add_drivers(self) -> None:
        self.submit("finished", "true", state="FINISHED")
        self.submit("kept", "true", SMALL + " --keep-for 30d", "FINISHED")
        self.await_state(self.run("resubmit " + self.submit("failed", "exit 3", state="FAILED")), "FAILED")
        self.run("kill --wait " + self.submit("killed", forever(), state="RUNNING"))
        self.submit("timed-out", forever(), SMALL + " --max-run-time 1s", "KILLED")
        self.submit("queued", "true", TOO_LARGE)
        self.run(f"submit --name spark {TOO_LARGE} --class a.B local:/opt/app.jar '' x")
        self.submit("stream", forever(), state="RUNNING")
        self.submit("stream", forever(), SMALL + " --replace", "RUNNING")
        patient = SMALL + " --conf spark.mesos.dispatcher.driver.killGracePeriod=1h"
        stubborn = self.submit("stubborn", f'trap "" TERM; touch {os.getcwd()}/trapped; {forever()}', patient, "RUNNING")
        until(Path("trapped").exists)
        self.submit("stubborn", "true", SMALL + " --replace")
        self.await_state(stubborn, "KILLING")
        Path("empty").touch()
        Path("random.bin").write_bytes(os.urandom(1000))
        self.submit("uploaded", "cat empty random.bin", SMALL + " --upload --files empty,random.bin", "FINISHED")
        self.submit("uploaded-waiting", "cat random.bin", TOO_LARGE + " --upload --files random.bin")

    def add_named_runs(self) -> None:
        """Each run has the name of its driver. Only the outcomes are left of the drivers in self.forgotten."""
        def run(name: str, command: str, flags: str, state: str | None = None, generation: str = "1") -> str:
            return self.submit(name, command, f"{flags} --run-name {name} --run-generation {generation}", state)

        brief = SMALL + " --keep-for 1s"
        run("run-succeeded", "true", SMALL, "FINISHED")
        run("run-failed", "exit 3", SMALL, "FAILED")
        run("run-waiting", "true", TOO_LARGE)
        run("run-running", forever(), SMALL, "RUNNING")
        run("run-running", forever(), SMALL, generation="2")
        self.forgotten = {
            "run-succeeded-forgotten": run("run-succeeded-forgotten", "true", brief, "FINISHED"),
            "run-failed-forgotten": run("run-failed-forgotten", "exit 3", brief, "FAILED"),
            "finished-forgotten": self.submit("finished-forgotten", "true", brief, "FINISHED"),
            "failed-forgotten": self.submit("failed-forgotten", "exit 3", brief, "FAILED"),
        }
        self.call("/v1/runs?name=run-spark&generation=1", SPARK_JOB)

    def add_schedules(self) -> None:
        self.run("schedule set nightly --cron '0 2 * * *' --timezone Europe/Berlin --jitter 10m --keep 3 -- "
                 + SMALL + " --command 'test {{HA_DISPATCHER_SCHEDULED_DATE}} != 2019-10-26'")
        self.run("schedule pause nightly")
        self.run("schedule backfill nightly --ignore-pause --from 2019-10-26 --to 2019-10-28")
        until(lambda: self.run("schedule times nightly --json --from 2019-10-26 --to 2019-10-28").count('"succeeded"') == 2)
        self.run("schedule update nightly --cron '0 1 * * *'")
        self.run(f"schedule set slow --cron @yearly --timezone UTC --overlap queue -- {TOO_LARGE} --max-run-time 2h --command true")
        self.run("schedule backfill slow --from 2018-01-01 --to 2020-01-01")
        self.run(f"schedule set fridays --cron '0 8-20/24 * 11 5L' --timezone UTC -- {TOO_LARGE} --class a.B local:/opt/app.jar '' x")
        self.run(f"schedule set uploads --cron '@every 400d' -- {SMALL} --upload --files random.bin --command 'wc -c random.bin'")
        self.run(f"schedule set deleted --cron @yearly -- {SMALL} --command true")
        self.deletion = self.call("/v1/schedules/deleted", method="DELETE", key="deletion")

    def add_users_and_limits(self) -> None:
        for user in "ann", "bob":
            Path(user).write_text(self.run(f"token create {user} --role submit --days 30") + "\n")
        self.run(f"schedule set refused --token-file bob --cron '@every 2s' --timezone UTC -- {SMALL} --queue urgent --command true")
        self.run("queue allow urgent ann ops")
        until(lambda: self.call("/v1/schedules/refused").get("refused"))
        self.run("schedule pause refused")
        self.run("token revoke bob")
        self.submit("of-ann", forever(), SMALL + " --token-file ann", "RUNNING")
        retrying = self.submit("retrying", "exit 3", SMALL + " --supervise --queue urgent")
        until(lambda: self.call("/v1/drivers/" + retrying)["attemptCount"] >= 5)
        self.run("queue pause urgent --note 'the disks are being replaced'")
        self.await_state(retrying, "RETRYING")
        self.submit("held", "true", SMALL + " --queue urgent")
        self.run("queue limit default --running 50 --cores 400")
        self.run("queue limit etl --total-cores 60.5 --total-memory 240g --guaranteed-cores 8 --guaranteed-memory 8g")
        self.run("user limit ann --running 5")
        self.run("user limit '*' --total-cores 500 --total-memory 1t")

    def add_applications(self) -> None:
        """Leaves a claim of app-3, for which executors of app-1 have been preempted; the last one is in its grace period."""
        Path("bin").mkdir()
        Path("bin/spark-class").write_text(f"#!/bin/sh\ntrap '[ -e {os.getcwd()}/linger ] || exit' TERM PWR\n{forever()}\n")
        Path("bin/spark-class").chmod(0o755)
        self.register("app-2", 2)
        self.run("apps stop app-2")
        until(lambda: self.call("/v1/apps/app-2")["state"] == "STOPPED")
        self.register("app-1", 14)
        until(lambda: self.call("/v1/apps/app-1")["running"] >= 6)
        self.run("apps exclude app-1 127.0.0.9 --reason because")
        self.register("app-3", 8, **{"spark.mesos.dispatcher.app.queue": "etl", "spark.dynamicAllocation.enabled": "true"})
        self.run("apps scale app-3 2")
        until(lambda: self.call("/v1/apps/app-3")["running"] == 2)
        for driver in self.forgotten.values():
            until(lambda: self.call(f"/v1/drivers/{driver}?outcome=true").get("forgotten"))
        self.stop("n3")
        self.start("n3", f"{SETTINGS} --backup-dir {self.dir}/backups --backup-with-files --backup-keep 1 --backup-interval 5s")
        until(lambda: list(self.dir.glob("backups/*.snap")))
        self.await_health()
        Path("linger").touch()
        self.run("apps scale app-3 3")
        until(lambda: any(e.get("preemptedBy") and e["state"] != "KILLED" for e in self.call("/v1/apps/app-1/executors")["executors"]))

    def record(self) -> None:
        commands = ["apps", "cluster events", "files list", "queue list", "schedule list", "token list", "user list"]
        commands += [f"apps executors app-{i}" for i in (1, 2, 3)]
        commands += [f"schedule times {name} --from {self.began} --to {now()}" for name in ("uncertain", "refused")]
        commands += ["schedule times nightly --from 2019-10-20 --to 2019-10-31", "schedule times slow --from 2018-01-01 --to 2020-01-02"]
        shown = {command: json.loads(self.run(command + " --json")) for command in commands}
        shown["schedule export"] = json.loads(self.run("schedule export"))
        shown["GET /v1/admin/import/record"] = self.call("/v1/admin/import/record")
        shown["DELETE /v1/schedules/deleted"] = self.deletion
        shown["the job of run-spark"] = SPARK_JOB
        shown["outcomes"] = {name: self.call(f"/v1/drivers/{driver}?outcome=true") for name, driver in self.forgotten.items()}
        self.run(f"cluster snapshot save {self.dir}/backup.snap")
        self.save(shown)


write(
    Dispatcher, ".", Dispatcher.go_back_in_time, Dispatcher.add_drivers, Dispatcher.add_named_runs, Dispatcher.add_schedules,
    Dispatcher.add_users_and_limits, Dispatcher.add_applications,
)
