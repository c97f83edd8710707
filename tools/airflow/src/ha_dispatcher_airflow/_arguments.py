"""Turns the operator's rendered fields into words for the command line."""

from collections.abc import Mapping, Sequence

from airflow.sdk.log import mask_secret


def words(parameter: str, values: Sequence[object] | None) -> list[str]:
    if isinstance(values, (str, Mapping)):
        raise TypeError(f"{parameter} must be a list")
    return [text(parameter, value) for value in values or ()]


def pairs(parameter: str, values: Mapping[str, object] | None) -> dict[str, str]:
    if not isinstance(values, Mapping | None):
        raise TypeError(f"{parameter} must be a dictionary")
    return {key: text(parameter, value) for key, value in (values or {}).items()}


def mask_secrets(settings: Mapping[str, str]) -> None:
    """Hide the values whose names Airflow considers sensitive. The driver's output is logged line by line, so each line is hidden."""
    for name, value in settings.items():
        for line in value.splitlines():
            mask_secret(line.strip(), name)


def text(parameter: str, value: object) -> str:
    if value is None or isinstance(value, (Mapping, list, tuple, set)):
        raise TypeError(
            f"{parameter} has a value of the type {type(value).__name__}, but needs text or numbers; "
            "if render_template_as_native_obj has converted a text, wrap that in airflow.sdk.literal"
        )
    if isinstance(value, bool) and parameter == "conf":
        return str(value).lower()
    return str(value)
