"""Runs a command against a Kubernetes API that has only the StatefulSet test/mesh.

Usage: mock_cluster.py VARIABLE COMMAND...  The nodes have this environment variable.
"""

import json
import os
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

CONTAINER = {"name": "zmesh", "env": [{"name": sys.argv[1], "value": "any"}]}


def resources(version: str, *kinds: str) -> dict[str, object]:
    listed = [{"name": f"{it.lower()}s", "kind": it, "namespaced": True} for it in kinds]
    return {"groupVersion": version, "resources": listed}


ANSWERS = {
    "/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
    "/api": {"versions": ["v1"]},
    "/api/v1": resources("v1", "Service"),
    "/apis": {
        "groups": [
            {"name": it, "versions": [{"groupVersion": f"{it}/v1", "version": "v1"}]}
            for it in ("apps", "policy")
        ]
    },
    "/apis/apps/v1": resources("apps/v1", "StatefulSet"),
    "/apis/policy/v1": resources("policy/v1", "PodDisruptionBudget"),
    "/apis/apps/v1/namespaces/test/statefulsets/mesh": {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "spec": {"template": {"spec": {"containers": [CONTAINER]}}},
    },
}


class Api(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        answer = ANSWERS.get(self.path.partition("?")[0])
        self.send_response_only(200 if answer else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer or {}).encode())


def main() -> int:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Api)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster = {"server": f"http://127.0.0.1:{server.server_port}"}
    config = {
        "clusters": [{"name": "mock", "cluster": cluster}],
        "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
        "current-context": "mock",
    }
    # These variables could lead Helm to a real cluster.
    others = ("HELM_KUBE", "KUBERNETES_")
    environment = {key: it for key, it in os.environ.items() if not key.startswith(others)}
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(config, file)
        file.flush()
        return subprocess.call(sys.argv[2:], env={**environment, "KUBECONFIG": file.name})


if __name__ == "__main__":
    sys.exit(main())
