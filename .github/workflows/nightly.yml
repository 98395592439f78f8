# Runs all tests, including those that the gate omits. Also looks for bugs with seeds that CI does
# not use, and reports which code the tests reach. No job blocks a change. A failed search prints
# its seed and the command that repeats it.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The stages take over two hours in a row, so each has a machine of its own.
  test:
    strategy:
      fail-fast: false
      matrix:
        stage: [--gate, other-tests, first-commands, other-campaigns, mutants, benchmarks]
    uses: ./.github/workflows/ci.yml
    with:
      script: test:full
      argument: ${{ matrix.stage }}

  containers:
    uses: ./.github/workflows/containers.yml

  explore:
    uses: ./.github/workflows/ci.yml
    with:
      script: explore

  coverage:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm run coverage
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: coverage
          path: build/out/coverage
