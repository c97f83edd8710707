"""Labels a driver with its DAG, task and DAG run.

All labels are in one property, and the last --conf for it wins. So the job's own labels must be found, and repeated.
"""

import os
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path

from airflow.sdk import Context

PROPERTY = "spark.mesos.driver.labels"

_PLAIN_LINE = re.compile(rf"\s*{re.escape(PROPERTY)}(?:\s*[=:]|\s)\s*([^\\]*?)\s*")


class UnknownLabelsError(Exception):
    """A properties file may set labels, which another --conf would replace."""


def label_option(context: Context, options: Sequence[str]) -> str:
    """Return the flag that adds the task's labels to those that the other options of `submit` set."""
    ti = context["ti"]
    values = {"dag": ti.dag_id, "task": ti.task_id, "run": ti.run_id}
    labels = [f"airflow.{key}:{_escape(value)}" for key, value in values.items()]
    if own := _own_labels(options):
        labels.append(own)
    return f"--conf={PROPERTY}={','.join(labels)}"


def _escape(value: str) -> str:
    # A backslash at the end would escape the next comma, and cannot be escaped itself.
    value = re.sub(r"\\\Z", "_", value)
    return re.sub(r"[,:]", r"\\\g<0>", value)


def _own_labels(options: Sequence[str]) -> str:
    for setting in reversed(list(_values(options, "--conf", "-c"))):
        key, _, value = setting.partition("=")
        if key == PROPERTY:
            return value
    for path in reversed(_properties_files(options)):
        if (labels := _labels_in(path)) is not None:
            return labels
    return ""


def _values(options: Sequence[str], flag: str, shorthand: str = "") -> Iterator[str]:
    for option, following in pairwise([*options, ""]):
        if option == flag or (shorthand and option == shorthand):
            yield following
        elif option.startswith(f"{flag}="):
            yield option.partition("=")[2]
        elif shorthand and option.startswith(shorthand):
            yield option.removeprefix(shorthand).removeprefix("=")


def _properties_files(options: Sequence[str]) -> list[Path]:
    """Return the files that `submit` reads. Each overrides those before it."""
    names = [*list(_values(options, "--properties-file"))[-1:], *_values(options, "--extra-properties-file")]
    paths = [Path(name) for name in names if name]
    if {"--load-spark-defaults", "--load-spark-defaults=true"}.isdisjoint(options):
        return paths
    home = os.environ.get("SPARK_HOME")
    directory = os.environ.get("SPARK_CONF_DIR") or (home and f"{home}/conf")
    if directory and (defaults := Path(directory, "spark-defaults.conf")).exists():
        paths.insert(0, defaults)
    return paths


def _labels_in(path: Path) -> str | None:
    """Return the labels that a properties file sets, or None. Only a line without escapes is understood."""
    if not (path.is_file() and os.access(path, os.R_OK)):  # reading a pipe would leave nothing for `submit`
        raise UnknownLabelsError(f"{path} is not a readable file")
    content = path.read_bytes().decode("utf-8-sig", errors="replace")
    lines = [line for line in re.split(r"[\r\n]", content) if PROPERTY in line.replace("\0", "")]  # UTF-16 has the zeros
    lines = [line for line in lines if not line.lstrip().startswith(("#", "!"))]
    if not lines:
        return None
    plain = _PLAIN_LINE.fullmatch(lines[-1])
    if not plain or "\ufffd" in plain[1]:
        raise UnknownLabelsError(f"cannot read {PROPERTY} in {path}; set it in the argument conf instead")
    return plain[1]
