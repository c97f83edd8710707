"""Plays ha-dispatcher: records each call in $FAKE_DIR, and gives the next answer for its command."""

import json
import os
import sys
import time
from pathlib import Path

directory = Path(os.environ["FAKE_DIR"])
command = sys.argv[1]
calls = directory / f"{command}.calls"
earlier = calls.read_text().count("\n") if calls.exists() else 0
variables = [name for name in os.environ if name.startswith("HA_DISPATCHER_")]
call = {"args": sys.argv[2:], "stdin": sys.stdin.read(), "variables": variables, "group": os.getpgrp()}
with calls.open("a") as file:
    file.write(json.dumps(call) + "\n")

answers = json.loads((directory / f"{command}.answers").read_text())
answer = answers[min(earlier, len(answers) - 1)]
if answer["signal_parent"]:
    os.kill(os.getppid(), answer["signal_parent"])
if answer["hang"]:
    time.sleep(600)
if answer["reply"]:
    print(json.dumps(answer["reply"]))
print(answer["error"], end="", file=sys.stderr)
sys.exit(answer["code"])
