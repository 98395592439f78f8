# Runs the same checks and tests as `.ci/run` on a developer's machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The release workflow calls this one before it publishes anything.
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # A run takes about 20 minutes on two cores. The limit only ends a run that hangs.
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Install actionlint, which checks these workflows
        run: |
          go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
          echo "$(go env GOPATH)/bin" >> "$GITHUB_PATH"
      # Root lets the tests install packages, create network namespaces and mount file systems.
      - name: Run all checks and tests
        run: sudo env "PATH=$PATH" .ci/run
