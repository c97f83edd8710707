#!/usr/bin/python3 -B
"""Runs one task with `docker run`, for the agent's Docker containerizer.

It differs from the command executor as the one in the Mesos distribution does:
TASK_RUNNING comes only once the container has started, and carries the output
of `docker inspect`; only the container's first process gets SIGTERM; each KILL
starts `docker stop` again; and the last message begins with "Container". Not
done: health checks, GPUs, volume drivers, resource limits apart from the
requests, the agent's default DNS.
"""

import base64
import json
import os
import subprocess
import sys
import time

from command_executor import Executor, Message

OPTIONS = dict(word.removeprefix("--").partition("=")[::2] for word in sys.argv[1:])
DOCKER = [OPTIONS["docker"], "-H", "unix://" + OPTIONS["docker_socket"]]
NAME = OPTIONS["container"]
SANDBOX = OPTIONS["sandbox_directory"]
MAPPED = OPTIONS["mapped_directory"]  # the sandbox's path in the container
POLL_SECONDS = 0.3


def amount(task: Message, resource: str) -> float:
    return float(sum(r["scalar"]["value"] for r in task["resources"] if r["name"] == resource))


def run_arguments(task: Message) -> list[str]:
    command, container = task["command"], task["container"]
    docker = container["docker"]
    words = ["--cpu-shares", str(max(int(amount(task, "cpus") * 1024), 2)), "--memory", str(max(int(amount(task, "mem")), 32) << 20)]
    variables = {v["name"]: v.get("value", "") for v in command.get("environment", {}).get("variables", [])}
    variables.update(MESOS_SANDBOX=MAPPED, MESOS_CONTAINER_NAME=NAME)
    for name, value in sorted(variables.items()):
        words += ["-e", f"{name}={value}"]
    for v in container.get("volumes", []):
        words += ["-v", ":".join([os.path.join(SANDBOX, v["host_path"]), os.path.join(MAPPED, v["container_path"]), v["mode"].lower()])]
    network = docker.get("network", "HOST").lower()
    if network == "user":
        network = container["network_infos"][0]["name"]
    words += ["-v", f"{SANDBOX}:{MAPPED}", "--net", network, "--name", NAME]
    for m in docker.get("port_mappings", []):
        words += ["-p", f"{m['host_port']}:{m['container_port']}/{m.get('protocol', 'tcp')}"]
    words += [f"--{p['key']}={p['value']}" for p in docker.get("parameters", [])]
    if command.get("shell", True):
        return [*words, "--entrypoint", "/bin/sh", docker["image"], "-c", command["value"]]
    program = [command["value"]] if "value" in command else []
    return [*words, docker["image"], *program, *command.get("arguments", [])]


def inspect_started() -> bytes:
    """Returns the output of `docker inspect`, or nothing if the container has not started."""
    shown = subprocess.run([*DOCKER, "inspect", "--type=container", NAME], capture_output=True)
    if shown.returncode != 0 or json.loads(shown.stdout)[0]["State"]["StartedAt"].startswith("0001"):
        return b""
    return shown.stdout


class DockerExecutor(Executor):
    def __init__(self) -> None:
        super().__init__()
        self.default_kill_grace = self.grace
        self.started = False
        self.stopping: subprocess.Popen[bytes] | None = None

    def launch(self, task: Message) -> None:
        self.task = task
        self.update("TASK_STARTING")
        self.proc = subprocess.Popen([*DOCKER, "run", *run_arguments(task)])
        self.thread(self.watch, self.proc)

    def watch(self, proc: subprocess.Popen[bytes]) -> None:
        while True:
            over = proc.poll() is not None
            if description := inspect_started():
                self.inbox.put((self.running, description))
                break
            if over:
                break
            time.sleep(POLL_SECONDS)
        super().watch(proc)

    def running(self, description: bytes) -> None:
        self.started = True
        self.update("TASK_RUNNING", data=base64.b64encode(description).decode())

    def kill(self, grace: float) -> None:
        if self.ended:
            return
        if not self.proc:
            os._exit(1)  # killed before it was launched
        if not self.started:
            self.after(POLL_SECONDS, self.kill, grace)
            return
        if not self.killed:
            self.begin_killing()
        if self.stopping:
            self.stopping.kill()
        self.stopping = subprocess.Popen(
            [*DOCKER, "stop", "-t", str(int(grace)), NAME], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )

    def reaped(self, code: int) -> None:
        self.ended = True
        state = "TASK_KILLED" if self.killed else "TASK_FAILED" if code else "TASK_FINISHED"
        self.update(state, message=f"Container exited with status {code}")
        self.after(60, os._exit, 1)  # if no acknowledgement ever comes


if __name__ == "__main__":
    DockerExecutor().run()
