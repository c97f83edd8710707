"""Writes the folders recovered and retired. Usage: clusters.py PROGRAM TARGET RAFT_PORT RAFT_PORT RAFT_PORT"""

import base64
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

PROGRAM, TARGET = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
RAFT = {f"n{i + 1}": f"127.0.0.1:{port}" for i, port in enumerate(sys.argv[3:])}
TOKEN = "first-token-0123456789"
SMALL = "--cores 0.1 --memory 32m"


def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.2)


class Cluster:
    def __init__(self, name):
        self.dir, self.processes, self.urls = TARGET / name, {}, {}
        self.dir.mkdir(exist_ok=True)
        (self.dir / "encryption-keys").write_bytes(base64.b64encode(os.urandom(32)) + b"\n")
        Path("tokens").write_text(f"ops:{TOKEN}\n")

    def spawn(self, name, args):
        ready = Path(name + ".json")
        ready.unlink(missing_ok=True)
        self.processes[name] = subprocess.Popen([PROGRAM, *shlex.split(args), "--ready-file", ready])
        until(ready.exists)
        return json.loads(ready.read_text())

    def found(self):
        self.mesos = self.spawn("mesos", "mesos --port 0")["url"].replace("http", "mesos")
        for node in RAFT:
            self.start(node)
        self.await_health()

    def start(self, node, flags=""):
        store = {"n1": "", "n2": "--log-store bolt", "n3": f"--encryption-key-file {self.dir}/encryption-keys"}[node]
        peers = ",".join(f"{name}={addr}" for name, addr in RAFT.items())
        self.urls[node] = self.spawn(node, f"""serve --master {self.mesos} --node-id {node} --peers {peers} --port 0 --webui-port 0
            --data-dir {self.dir / node} {store} --auth-tokens tokens {flags}
            --conf spark.mesos.dispatcher.queue.etl=5 --conf spark.mesos.dispatcher.queue.urgent=10""")["rest"]

    def stop(self, *names):
        for name in names:
            process = self.processes.pop(name)
            process.terminate()
            process.wait()

    def run(self, args, check=True):
        env = {"HA_DISPATCHER_SERVERS": self.urls["n1"] + "," + self.urls["n2"], "HA_DISPATCHER_TOKEN_FILE": "tokens", "HOME": "."}
        return subprocess.run([PROGRAM, *shlex.split(args)], env=env, check=check, stdout=subprocess.PIPE, text=True).stdout.strip()

    def call(self, path, body=None, method=None, key=None):
        headers = {"Authorization": "Bearer " + TOKEN, "Content-Type": "application/json"}
        if key:
            headers["Idempotency-Key"] = key
        request = urllib.request.Request(self.urls["n1"] + path, body and json.dumps(body).encode(), headers, method=method)
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))

    def await_health(self):
        until(lambda: "SUBSCRIBED, 3 of 3 voters healthy, can lose 1" in self.run("cluster health", check=False))
        if self.call("/v1/cluster")["leader"] != "n1":
            self.run("cluster transfer n1")
            self.await_health()

    def fill(self):
        self.run("queue limit etl --guaranteed-cores 2 --guaranteed-memory 1g --firm")
        parts = [f"part-{i}" for i in range(40)]
        for part in parts:
            Path(part).write_text(part + "\n")
        bundle = f"{SMALL} --upload --files {','.join(parts)}"
        self.run_with_executor(self.run(f"submit --name costly {bundle} --command 'sleep 600'"))
        self.run("queue pause urgent")
        reads_all = "for i in $(seq 0 39); do grep -qx part-$i part-$i || exit 1; done"
        self.run(f"submit --name bundle --queue urgent {bundle} --command '{reads_all}'")
        self.run(f"schedule set report --cron '0 2 * 11 *' --timezone UTC -- {SMALL} --command false")
        self.run("schedule pause report")
        self.run("schedule backfill report --ignore-pause --from 2019-11-11 --to 2019-11-11")
        until(lambda: self.call("/v1/schedules/report").get("failures"))

    def run_with_executor(self, driver):
        until(lambda: self.call("/v1/drivers/" + driver)["state"] == "RUNNING")
        Path("bin").mkdir()
        Path("bin/spark-class").write_text("#!/bin/sh\nexec sleep 600\n")
        Path("bin/spark-class").chmod(0o755)
        framework = self.call("/v1/cluster")["framework"]["id"] + "-" + driver
        self.call("/v1/apps", {
            "id": "costly", "name": "costly", "driverUrl": "spark://CoarseGrainedScheduler@127.0.0.1:1", "sparkHome": os.getcwd(),
            "properties": {"spark.mesos.driver.frameworkId": framework, "spark.cores.max": "1", "spark.executor.cores": "1"},
        })
        until(lambda: self.call("/v1/apps/costly")["running"])
        time.sleep(2)
        self.run("apps stop costly --force")
        self.run("kill " + driver)
        until(lambda: self.call("/v1/drivers/" + driver)["state"] == "KILLED")

    def backfill_with_another_rule(self):
        self.run("schedule update report --cron '0 2 * 11 MON'")
        self.run("schedule backfill report --from 2019-11-04 --to 2019-11-18")

    def record(self):
        self.run(f"cluster snapshot save --with-files {self.dir}/backup-with-files.snap")
        commands = ["apps", "apps executors costly", "cluster events", "cluster members", "files list", "queue list", "schedule list",
                    "schedule times report --from 2019-11-01 --to 2019-11-30", "user list"]
        shown = {command: json.loads(self.run(command + " --json")) for command in commands}
        drivers = self.call("/v1/drivers")["drivers"]
        shown["status costly"] = next(json.loads(self.run("status --json " + d["id"])) for d in drivers if d["name"] == "costly")
        (self.dir / "shown.json").write_text(json.dumps(shown, indent=1))
        summary = {d["id"]: {"name": d["name"], "state": d["state"], "attempts": d["attemptCount"]} for d in drivers}
        (self.dir / "drivers.json").write_text(json.dumps(summary, indent=1))
        (self.dir / "about.json").write_text(json.dumps({"stopped": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}))


def recovered(c):
    c.run("cluster verify")
    c.stop("n2")
    c.run(f"submit --name forgotten --wait {SMALL} --command true")
    c.stop("n3", "n1")
    (c.dir / "n1").rename(c.dir / "lost-n1")
    shutil.rmtree(c.dir / "n3")
    c.run(f"cluster recover --offline {c.dir}/n2 --peers n2={RAFT['n2']} --yes")
    for node in "n2", "n1", "n3":
        c.start(node)
    for node in "n1", "n3":
        c.run(f"cluster join {node} {RAFT[node]}")
    c.await_health()
    c.backfill_with_another_rule()


def retired(c):
    c.backfill_with_another_rule()
    c.await_health()
    c.call("/v1/cluster/retire", {"force": True})  # as 'migrate --rollback --retire' does


def write(cluster_type, folder, *steps):
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        cluster = cluster_type(folder)
        try:
            cluster.found()
            for step in steps:
                step(cluster)
            cluster.record()
        finally:
            cluster.stop(*reversed(cluster.processes))


if __name__ == "__main__":
    for story in recovered, retired:
        write(Cluster, story.__name__, Cluster.fill, story)
