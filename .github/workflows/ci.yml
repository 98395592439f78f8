# Runs the gate, `.ci/run`, and also `npm test` on macOS and with the current Node.js.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The nightly and release workflows call this one with other scripts.
  workflow_call:
    inputs:
      script:
        description: The npm script that runs the tests
        type: string
        required: true
      argument:
        description: An argument for the script, such as the name of a stage
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # CI fails if a test is skipped, so it needs the Debian packages that `.ci/run` names. The
    # privileges let the tests create network namespaces and mount file systems on loop devices.
    container:
      image: node:26-bookworm
      options: --privileged --init --volume /dev:/dev --sysctl net.ipv6.conf.all.disable_ipv6=0
    # The limit only ends a run that hangs.
    timeout-minutes: 250
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Take over the checkout, because Git refuses that of another user
        run: chown -R root:root .
      # The gate needs nothing from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        if: inputs.script
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Run the checks and tests
        env:
          SCRIPT: ${{ inputs.script || 'test:gate' }}
          ARGUMENT: ${{ inputs.argument }}
        run: .ci/run "$SCRIPT" ${ARGUMENT:+-- "$ARGUMENT"}

  # Runs the README's command as a user would: without root, and in a path with a space.
  readme:
    # The nightly and release workflows skip it, so that a new Node.js cannot block a release.
    if: ${{ !inputs.script }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: macos-latest, node: 26 }
          - { os: ubuntu-24.04, node: current }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          path: raft-main (1)
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
      - run: npm ci && npm test
        working-directory: raft-main (1)
