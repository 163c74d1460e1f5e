"""Administrator access to a cluster: raw requests, kubectl and kubeconfigs."""

from __future__ import annotations

import base64
import json
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

import requests
import yaml

from harness import tools
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, wait_until

CRDS = Path(__file__).parents[1] / "crds"
CONTEXT = "agentscaler"

Manifest = str | dict[str, Any] | list[dict[str, Any]] | Path


class Administrator:
    """An API client for tests. It returns plain dicts.

    Attributes:
        url: URL of the API server.
        token: Bearer token of the administrator.
        ca: CA certificate that verifies the API server.
        directory: Directory for kubeconfigs and kubectl's cache.
        kubeconfig: The administrator's kubeconfig. Its only context is ``agentscaler``.
    """

    def __init__(self, url: str, token: str, ca: Path, directory: Path) -> None:
        self.url = url
        self.token = token
        self.ca = ca
        self.directory = directory
        self.kubeconfig = directory / "kubeconfig"
        self._http = requests.Session()
        self._http.trust_env = False  # ignore proxy and CA settings for 127.0.0.1

    def request(
        self,
        method: str,
        path: str,
        body: dict[str, Any] | list[Any] | None = None,
        content_type: str = "application/json",
        params: dict[str, str] | None = None,
    ) -> requests.Response:
        """Send a request as the administrator, and return the response whatever its status.

        Raises:
            requests.ConnectionError: The API server is unavailable.
        """
        return self._http.request(
            method,
            f"{self.url}{path}",
            data=None if body is None else json.dumps(body),
            headers={"Authorization": f"Bearer {self.token}", "Content-Type": content_type},
            params=params,
            verify=str(self.ca),
            timeout=REQUEST_SECONDS,
        )

    def get(self, path: str) -> dict[str, Any]:
        """Return the JSON at an API path. Raise requests.HTTPError on an error status."""
        return checked(self.request("GET", path))

    def kubectl(
        self,
        *args: str,
        input: str | None = None,  # noqa: A002 - as in subprocess.run
        check: bool = True,
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl as the administrator.

        Raises:
            subprocess.CalledProcessError: It failed and ``check`` is set. A note contains its standard error.
        """
        finished = subprocess.run(
            [
                tools.ensure("kubectl")["kubectl"],
                f"--kubeconfig={self.kubeconfig}",
                f"--cache-dir={self.directory / 'kubectl-cache'}",
                *args,
            ],
            input=input,
            capture_output=True,
            text=True,
            check=False,
        )
        if check and finished.returncode != 0:
            error = subprocess.CalledProcessError(finished.returncode, finished.args, finished.stdout, finished.stderr)
            error.add_note(finished.stderr)
            raise error
        return finished

    def apply(self, manifest: Manifest) -> None:
        """Run ``kubectl apply`` on YAML text, an object, a list of objects, a file or a directory."""
        if isinstance(manifest, Path):
            self.kubectl("apply", "-f", str(manifest))
            return
        if isinstance(manifest, list):
            manifest = {"apiVersion": "v1", "kind": "List", "items": manifest}
        self.kubectl("apply", "-f", "-", input=manifest if isinstance(manifest, str) else json.dumps(manifest))

    def install_crds(self) -> None:
        """Apply ``crds/*.yaml`` of this repository and wait until the API serves them."""
        texts = [file.read_text(encoding="utf-8") for file in sorted(CRDS.glob("*.yaml"))]
        documents = [each for text in texts for each in yaml.load_all(text, Loader=yaml.CSafeLoader) if each]
        for document in documents:
            self.install_crd(document)

    def install_crd(self, crd: dict[str, Any]) -> None:
        """Apply a CustomResourceDefinition and wait until the API serves it."""
        self.apply(crd)
        self._wait_for_crd(crd)

    def user_kubeconfig(self, namespace: str, service_account: str) -> Path:
        """Return a kubeconfig with a one-hour token of an existing ServiceAccount."""
        response = self.request(
            "POST",
            f"/api/v1/namespaces/{namespace}/serviceaccounts/{service_account}/token",
            {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": 3600}},
        )
        path = self._kubeconfig_of(f"{namespace}-{service_account}")
        self._write_kubeconfig(path, service_account, checked(response)["status"]["token"], namespace)
        return path

    def _kubeconfig_of(self, user: str) -> Path:
        return self.directory / "users" / user

    def _write_kubeconfig(self, path: Path, user: str, token: str, namespace: str = "default") -> None:
        ca = base64.b64encode(self.ca.read_bytes()).decode()
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": CONTEXT, "cluster": {"server": self.url, "certificate-authority-data": ca}}],
            "users": [{"name": user, "user": {"token": token}}],
            "contexts": [{"name": CONTEXT, "context": {"cluster": CONTEXT, "user": user, "namespace": namespace}}],
            "current-context": CONTEXT,
        }
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(mode=0o600)
        path.write_text(yaml.safe_dump(config))

    def _wait_for_crd(self, crd: dict[str, Any]) -> None:
        for version in crd["spec"]["versions"]:
            if version["served"]:
                is_served = partial(self._serves, crd["spec"]["group"], version["name"], crd["spec"]["names"]["plural"])
                wait_until(is_served, WAIT_TIMEOUT_SECONDS, f"CRD {crd['metadata']['name']} to be served")

    def _serves(self, group: str, version: str, plural: str) -> bool:
        """Return whether clients can discover and list a resource. The API server enables these steps separately."""
        root = f"/apis/{group}/{version}"
        groups, resources, objects = (self.request("GET", path) for path in ("/apis", root, f"{root}/{plural}"))
        return (
            groups.ok
            and resources.ok
            and objects.ok
            and any(each["name"] == group for each in groups.json()["groups"])
            and any(each["name"] == plural for each in resources.json()["resources"])
        )


def checked(response: requests.Response) -> dict[str, Any]:
    """Return the JSON of a response. Raise requests.HTTPError with the API's message on an error status."""
    if not response.ok:
        raise requests.HTTPError(
            f"{response.status_code} {response.request.path_url}: {response.text}", response=response
        )
    body: dict[str, Any] = response.json()
    return body


def is_true(item: dict[str, Any], condition: str) -> bool:
    """Return whether a condition of an object is True."""
    conditions = item.get("status", {}).get("conditions") or []  # null in a new CRD
    return any(each["type"] == condition and each["status"] == "True" for each in conditions)
