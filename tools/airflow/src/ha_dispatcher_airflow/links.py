"""The button that leads from a task to its driver's page."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow.sdk import BaseOperator, BaseOperatorLink
from airflow.sdk.execution_time.xcom import XCom

if TYPE_CHECKING:
    from airflow.sdk.types import TaskInstanceKey

DRIVER_URL = "driver_url"


class DriverLink(BaseOperatorLink):
    """Airflow's UI reads the address from an XCom. The operator sets that early, so that the link works while the driver runs."""

    @property
    def name(self) -> str:
        return "Driver"

    @property
    def xcom_key(self) -> str:
        return DRIVER_URL

    def get_link(self, operator: BaseOperator, *, ti_key: TaskInstanceKey) -> str:
        return str(XCom.get_value(ti_key=ti_key, key=DRIVER_URL) or "")
