import json
import os
import shlex
import sys
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import pytest

TOKEN = "a-secret-token"


@dataclass
class Answer:
    reply: dict[str, object] | None = None
    error: str = ""
    code: int = 0
    signal_parent: int = 0
    hang: bool = False


def submitted(driver_id: str = "driver-1", run: str = "started") -> Answer:
    return Answer({"submissionId": driver_id, "run": run})


def ended(state: str, **fields: object) -> Answer:
    return Answer({"state": state, "finishedAt": "2026-12-17T09:30:00Z", **fields}, code=int(state != "FINISHED"))


@dataclass
class Binary:
    """Controls fake_binary.py."""

    directory: Path
    monkeypatch: pytest.MonkeyPatch

    def connect(self, **fields: object) -> None:
        self.monkeypatch.setenv("AIRFLOW_CONN_HA_DISPATCHER_DEFAULT", json.dumps({"conn_type": "ha_dispatcher", **fields}))

    def answer(self, command: str, *answers: Answer) -> None:
        """Set the answers to a command's calls. The last one repeats."""
        (self.directory / f"{command}.answers").write_text(json.dumps([asdict(answer) for answer in answers]))

    def calls(self, command: str) -> list[dict[str, Any]]:
        path = self.directory / f"{command}.calls"
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

    def killed(self) -> set[str]:
        return {call["args"][-1] for call in self.calls("kill")}


@pytest.fixture
def binary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Binary:
    """Put a program in the PATH whose drivers succeed."""
    command = shlex.join([sys.executable, "-S", str(Path(__file__).with_name("fake_binary.py"))])
    program = tmp_path / "ha-dispatcher"
    program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("FAKE_DIR", str(tmp_path))
    fake = Binary(tmp_path, monkeypatch)
    fake.connect(host="h1:7077", password=TOKEN)
    fake.answer("submit", submitted())
    fake.answer("status", ended("FINISHED"))
    for name in ("cluster", "logs", "kill"):
        fake.answer(name, Answer())
    return fake
