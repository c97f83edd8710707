"""Reports whom its driver and its executor run as, and what they can read of the jobs of its own team and of another.

Usage: teamjob.py NOTES TEAM [OTHER]. The jobs of TEAM and OTHER run at the same time, and leave each other notes in the
directory NOTES. Each has uploaded a file named payroll.txt.
"""
import json
import os
import pwd
import sys
import time
from typing import Any

from pyspark import SparkContext  # type: ignore[import-not-found]

notes, team = sys.argv[1:3]


def user(_: object = None) -> str:
    return pwd.getpwuid(os.getuid()).pw_name


def own_paths() -> dict[str, str]:
    """Returns the files and directories of this process that other teams must not read."""
    sandbox = os.environ["MESOS_SANDBOX"]
    paths = {
        "sandbox": sandbox,
        "output": sandbox + "/stderr",
        "environment": f"/proc/{os.getpid()}/environ",
        "upload": os.path.realpath("payroll.txt"),
    }
    for directory in os.environ.get("SPARK_DIST_CLASSPATH", "").split(":"):
        if ".spark-resources" in directory:
            paths["names of uploads"] = directory
    paths["temporary file"] = f"{notes}/{team}-{os.getpid()}.tmp"
    with open(paths["temporary file"], "w") as file:
        file.write(team)
    return paths


def readable(paths: dict[str, str]) -> list[str]:
    """Returns the names of the paths that this process can read. A missing one is an error."""
    names = []
    for name, path in paths.items():
        try:
            os.close(os.open(path, os.O_RDONLY))
            names.append(name)
        except PermissionError:
            pass
    return sorted(names)


def exchange(topic: str, other: str, value: Any) -> Any:
    """Leaves a note for the other job, and returns that job's note on the same topic."""
    mine, theirs = f"{notes}/{team}-{topic}", f"{notes}/{other}-{topic}"
    with open(mine + ".new", "w") as file:
        json.dump(value, file)
    os.chmod(mine + ".new", 0o644)
    os.rename(mine + ".new", mine)
    while not os.path.exists(theirs):
        time.sleep(0.1)
    with open(theirs) as file:
        return json.load(file)


def jvm_paths(_: object) -> dict[str, str]:
    """Like own_paths, with the environment of the executor's JVM, which outlives a Python worker."""
    pid = os.getpid()
    while os.path.basename(os.readlink(f"/proc/{pid}/exe")) != "java":
        with open(f"/proc/{pid}/stat") as file:
            pid = int(file.read().rsplit(")", 1)[1].split()[1])
    return own_paths() | {"environment": f"/proc/{pid}/environ"}


context = SparkContext()
executor = context.parallelize([0], 1)
report = {"driver": user(), "executor": executor.map(user).first()}
if len(sys.argv) > 3:
    own = {"driver's " + name: path for name, path in own_paths().items()}
    own |= {"executor's " + name: path for name, path in executor.map(jvm_paths).first().items()}
    others = exchange("paths", sys.argv[3], own)
    report["home"] = os.path.basename(os.environ["HOME"])
    report["sparkUser"] = context.sparkUser()
    report["own"] = ", ".join(readable(own))
    report["others"] = ", ".join(readable(others) + executor.map(lambda _: readable(others)).first())
    exchange("done", sys.argv[3], True)
print("REPORT", json.dumps(report), flush=True)
context.stop()
