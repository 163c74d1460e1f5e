"""The official SDKs of agent protocols behind a real gate. `make test-protocols` runs these tests."""
