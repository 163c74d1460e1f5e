# The gate and kopf's session use private names of aiohttp, so its version is bounded. This job shows early what the
# next one breaks.
name: Newest aiohttp

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.11"
      - run: make setup
      - run: .venv/bin/python -m pip install --upgrade aiohttp
      - run: .venv/bin/python -m pytest --numprocesses 4 tests/unit/gate tests/component/gate
      - run: FULL=1 .venv/bin/python -m pytest tests/component/operator/kube/test_watch.py
