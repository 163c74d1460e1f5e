"""The revisions that Helm stores in Secrets: JSON, compressed, and encoded by both Helm and Kubernetes."""

from __future__ import annotations

import base64
import gzip
import json

import yaml

from agentscaler.files.manifest_objects import Body, at, name_of, same_namespace, title
from agentscaler.files.yaml_files import documents, objects_in, single_kind, split


def unpacked(secret: Body) -> Body:
    """Return the revision in a Secret.

    Raises:
        ValueError: It is not in Helm's format.
    """
    try:
        revision: Body = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"]))))
    except (OSError, EOFError, KeyError, TypeError) as error:
        raise ValueError(str(error)) from error
    if not isinstance(at(revision, "manifest"), str):
        raise ValueError("it has no manifest")  # noqa: TRY004 - the data is wrong, and not the caller
    return revision


def packed(revision: Body) -> str:
    """Return a revision as `data.release` of its Secret."""
    return base64.b64encode(base64.b64encode(gzip.compress(json.dumps(revision).encode(), mtime=0))).decode()


def rendered(revision: Body, live: Body) -> Body:
    """Return an object as the chart has rendered it, or an empty mapping if the revision lacks it.

    Raises:
        ValueError: The manifest is not valid.
    """
    parts = (each for each in split(revision["manifest"]) if single_kind(each) in {None, live["kind"]})
    try:
        objects = list(objects_in(value for each in parts for value in documents(each)))
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from error
    alike = (each for each in objects if (each["kind"], name_of(each)) == (live["kind"], name_of(live)))
    return next((each for each in alike if same_namespace(each, live)), {})


def handover_comment(workload: Body) -> str:
    """Return the line that `handover` adds to a manifest. Without it, the chart would seem to set no `replicas`."""
    return f"# agentscaler handover has removed replicas from {title(workload)}.\n"
