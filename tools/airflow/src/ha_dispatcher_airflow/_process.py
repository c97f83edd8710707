"""One run of the binary."""

import asyncio
import json
import math
import os
import subprocess
import tempfile
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from typing import IO, Any

LineHandler = Callable[[str], object]

_LONGEST_LINE = 64 * 1024


class Process:
    """A child process. Each of its streams either goes to a handler, line by line, or is kept in an unnamed file.

    Waiting polls, because Airflow calls on_kill from a signal handler, which may have interrupted another wait for the same child.
    """

    def __init__(
        self,
        argv: Sequence[str],
        *,
        env: Mapping[str, str],
        stdin: str,
        detached: bool,
        on_stdout: LineHandler | None,
        on_stderr: LineHandler | None,
    ) -> None:
        self._stdout = self._unnamed_file()
        self._stderr = self._unnamed_file()
        with tempfile.TemporaryFile(buffering=0) as source:
            source.write(stdin.encode())
            source.seek(0)
            self._child = subprocess.Popen(
                argv,
                env=env,
                stdin=source,
                stdout=subprocess.PIPE if on_stdout else self._stdout,
                stderr=subprocess.PIPE if on_stderr else self._stderr,
                start_new_session=detached,
            )
        streams = [(self._child.stdout, on_stdout), (self._child.stderr, on_stderr)]
        self._readers = [threading.Thread(target=_forward, args=(pipe, handler), daemon=True) for pipe, handler in streams if pipe]
        for reader in self._readers:
            reader.start()

    def wait(self, seconds: float = math.inf) -> bool:
        """Wait until it has ended and its output has been handled. Return False if the time is up first."""
        deadline = time.monotonic() + seconds
        while not self._ended():
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.1)
        return True

    async def wait_async(self) -> None:
        """Wait without taking one of the triggerer's few threads."""
        while not self._ended():  # noqa: ASYNC110
            await asyncio.sleep(0.5)

    def stop(self) -> None:
        """End the process, if it still runs. That never affects a driver."""
        self._child.kill()

    def terminate(self) -> None:
        """Send SIGTERM, if it still runs."""
        self._child.terminate()

    def succeeded(self) -> bool:
        return self._child.returncode == 0

    def reply(self) -> dict[str, Any]:
        """Return the JSON object that it has printed, or an empty one."""
        try:
            reply = json.loads(_text(self._stdout))
        except ValueError:
            return {}
        return reply if isinstance(reply, dict) else {}

    def messages(self) -> str:
        """Return its standard error."""
        return _text(self._stderr).strip()

    def problem(self) -> str:
        return f"{self.messages()} (exit code {self._child.returncode})".lstrip()

    def _ended(self) -> bool:
        return self._child.poll() is not None and not any(reader.is_alive() for reader in self._readers)

    def _unnamed_file(self) -> IO[bytes]:
        file = tempfile.TemporaryFile()  # noqa: SIM115
        weakref.finalize(self, file.close)
        return file


def _forward(pipe: IO[bytes], handler: LineHandler) -> None:
    with pipe:
        while line := pipe.readline(_LONGEST_LINE):
            handler(line.decode(errors="replace").rstrip())


def _text(file: IO[bytes]) -> str:
    size = os.fstat(file.fileno()).st_size
    return os.pread(file.fileno(), size, 0).decode(errors="replace")
