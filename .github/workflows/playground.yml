# Publishes the playground with GitHub Pages when a release is published, or on request. It does not
# follow the main branch, because a student's link needs the version that created it.
# "Publishing a release" in CONTRIBUTING.md names the settings that the repository needs.
name: Playground

on:
  release:
    types: [released]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: pages

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm run build
      - name: Write the page
        run: |
          mkdir -p build/out/site
          build/out/raft simulate --html build/out/site/index.html
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/out/site

  # This job is separate, so that no npm package runs with the permission to publish.
  deploy:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
