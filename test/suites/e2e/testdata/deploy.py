"""Creates or updates the services of a Compose file in JSON with the SDK for Python, as Ansible does: deploy.py SOCKET FILE STACK"""

import json
import sys
from typing import Any

import docker
from docker.types import DriverConfig, Mount, RestartPolicy, ServiceMode, UpdateConfig

SECOND = 10**9


def mount(given: dict[str, str], volumes: dict[str, Any]) -> Mount:
    source = given.get("source")
    options = volumes.get(source or "", {}).get("driver_opts")
    return Mount(given["target"], source, type=given["type"], driver_config=DriverConfig("local", options) if options else None)


def main(socket: str, path: str, stack: str) -> None:
    client = docker.DockerClient(base_url=socket, version="1.41")
    with open(path, encoding="utf-8") as file:
        project = json.load(file)
    for short, service in project["services"].items():
        name, deploy = f"{stack}_{short}", service["deploy"]
        spec = {
            "image": service["image"], "name": name, "args": service["command"], "env": service["environment"],
            "mounts": [mount(m, project["volumes"]) for m in service["volumes"]],
            "mode": ServiceMode(deploy.get("mode", "replicated"), deploy.get("replicas")),
            "update_config": UpdateConfig(parallelism=1, monitor=SECOND), "restart_policy": RestartPolicy("any", delay=SECOND),
        }
        try:
            client.services.get(name).update(**spec)
        except docker.errors.NotFound:
            client.services.create(**spec)


main(*sys.argv[1:])
