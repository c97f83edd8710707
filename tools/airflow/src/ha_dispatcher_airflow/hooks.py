"""Runs the binary with the settings of a Connection."""

import os
import shutil
from functools import cached_property
from typing import Any
from urllib.parse import quote

from airflow.sdk import BaseHook, Connection

from ha_dispatcher_airflow._process import LineHandler, Process

_FLAGS_OF_EXTRAS = {"ca": "--ca", "cert": "--cert", "key": "--key", "token_file": "--token-file"}

# The worker's own settings may be for another cluster, whose token must not be sent to this one.
_IGNORED_VARIABLES = {"HA_DISPATCHER_CA", "HA_DISPATCHER_CONTEXT", "HA_DISPATCHER_SERVERS", "HA_DISPATCHER_TOKEN_FILE"}


class HaDispatcherHook(BaseHook):
    """Starts commands for the cluster that a Connection names."""

    conn_name_attr = "conn_id"
    default_conn_name = "ha_dispatcher_default"
    conn_type = "ha_dispatcher"
    hook_name = "ha-dispatcher"

    def __init__(self, conn_id: str = default_conn_name, binary: str = "ha-dispatcher") -> None:
        super().__init__()
        self.conn_id = conn_id
        self.binary = binary

    def start(
        self,
        command: str,
        *args: str,
        detached: bool = False,
        on_stdout: LineHandler | None = None,
        on_stderr: LineHandler | None = None,
    ) -> Process:
        """Start a command. If it is detached, it doesn't get the signals that Airflow sends to the task's process group."""
        if not shutil.which(self.binary):
            raise FileNotFoundError(f"cannot find {self.binary}; put it in the PATH of workers and triggerers, or set the argument binary")
        return Process(
            [self.binary, *command.split(), *self._flags(), *args],
            env={name: value for name, value in os.environ.items() if name not in _IGNORED_VARIABLES},
            stdin=self._connection.password or "",
            detached=detached,
            on_stdout=on_stdout,
            on_stderr=on_stderr,
        )

    def start_kill(self, driver_id: str) -> Process:
        """Start to kill a driver. That goes on even if the task is gone: Airflow sends SIGKILL five seconds after SIGTERM."""
        return self.start("kill", "--wait", "--timeout=5m", driver_id, detached=True)

    def page_of(self, driver_id: str) -> str:
        """Return the address of a driver's page, or "" if no web UI is known."""
        base = self._extras.get("ui_url") or self._find_web_ui()
        return f"{base.rstrip('/')}/driver/{quote(driver_id)}" if base else ""

    def _find_web_ui(self) -> str:
        members = self.start("cluster members", "--json", "--timeout=5s")
        members.wait()
        if not members.succeeded():
            self.log.warning("Cannot find the web UI; set the Connection's extra ui_url: %s", members.problem())
        nodes = members.reply().get("nodes") or []
        return next((node["webui"] for node in nodes if node.get("healthy") and node.get("webui")), "")

    @cached_property
    def _connection(self) -> Connection:
        return self.get_connection(self.conn_id)

    @cached_property
    def _extras(self) -> dict[str, Any]:
        return self._connection.extra_dejson

    def _flags(self) -> list[str]:
        flags = {flag: self._extras.get(extra) for extra, flag in _FLAGS_OF_EXTRAS.items()}
        flags["--server"] = self._servers()
        if self._connection.password:
            flags["--token-file"] = "/dev/stdin"
        return [f"{flag}={value}" for flag, value in flags.items() if value]

    def _servers(self) -> str:
        if not self._connection.host:
            raise ValueError(f"the Connection {self.conn_id} has no host; list the nodes there, as in host1:7077,host2:7077,host3:7077")
        return ",".join(_with_port(server.strip(), self._connection.port) for server in self._connection.host.split(","))


def _with_port(server: str, port: int | None) -> str:
    scheme, separator, rest = server.rpartition("://")
    host, slash, path = rest.partition("/")
    has_port = ":" in host.rpartition("]")[2]
    if has_port or not port:
        return server
    return f"{scheme}{separator}{host}:{port}{slash}{path}"
