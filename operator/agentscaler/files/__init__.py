"""The files that users write: their limits, their encodings, JSON and YAML, and the objects in manifests."""
