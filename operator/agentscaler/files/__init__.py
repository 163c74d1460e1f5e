"""The files that users write: their encodings, YAML, and the objects in manifests."""
