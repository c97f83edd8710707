"""Runs Spark jobs from Airflow with the ha-dispatcher binary. The manual's page is docs/workflows.md."""

# Airflow imports this module while it is still starting, so it must not import Airflow.


def get_provider_info() -> dict[str, object]:
    """Register the type of the Connection, and the link, with Airflow."""
    return {
        "package-name": "ha-dispatcher-airflow",
        "name": "ha-dispatcher",
        "description": "Runs Spark jobs through ha-dispatcher",
        "connection-types": [
            {
                "connection-type": "ha_dispatcher",
                "hook-class-name": "ha_dispatcher_airflow.hooks.HaDispatcherHook",
                "hook-name": "ha-dispatcher",
                "ui-field-behaviour": {
                    "hidden-fields": ["login", "schema"],
                    "relabeling": {"host": "Servers", "password": "Token"},
                    "placeholders": {"host": "host1:7077,host2:7077,host3:7077"},
                },
            }
        ],
        "extra-links": ["ha_dispatcher_airflow.links.DriverLink"],
    }
