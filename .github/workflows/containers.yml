# Runs the Compose file with the published images. test/e2e/containers.test.ts downloads nothing, so
# it uses stand-ins for them.
name: Containers

on:
  # The nightly and release workflows call this one.
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    env:
      COMPOSE_FILE: build/container/compose.yaml
      COMPOSE_PROFILES: monitoring
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci && npm run build
      - run: docker compose up --build --wait
      - name: Write a key, and read it from new containers
        run: |
          docker compose run --rm etcdctl put color blue
          docker compose down
          docker compose up --wait
          docker compose run --rm etcdctl get color | grep -x blue
      - name: Check that Grafana has the dashboard and sees three nodes
        timeout-minutes: 3
        run: |
          api=http://127.0.0.1:3000/api
          query="$api/datasources/proxy/uid/prometheus/api/v1/query?query=sum(up)"
          until curl -fsS "$query" | jq -e '.data.result[0].value[1] == "3"'; do sleep 2; done
          curl -fsS "$api/dashboards/uid/raft" | jq -e .meta.provisioned
      - if: failure()
        run: docker compose logs
