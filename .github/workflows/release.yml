# Creates the release files and runs them on Linux, macOS and Windows. For a version tag, it also
# attaches them to a draft release, which a maintainer publishes as CONTRIBUTING.md describes.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      script: test:full

  containers:
    uses: ./.github/workflows/containers.yml

  build:
    needs: [test, containers]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          # The build records the last commit that changed an input, so it needs the whole history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Check that the tag matches the version in package.json
        if: github.ref_type == 'tag'
        run: |
          expected="v$(node --print 'require("./package.json").version')"
          if [ "$GITHUB_REF_NAME" != "$expected" ]; then
            echo "The tag is $GITHUB_REF_NAME, but package.json says $expected." >&2
            exit 1
          fi
      - run: npm ci
      - run: npm run release
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: build/out/dist
          compression-level: 0

  smoke:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, target: linux-x64, unpack: tar -xf, file: raft }
          - { os: ubuntu-24.04-arm, target: linux-arm64, unpack: tar -xf, file: raft }
          - { os: macos-latest, target: darwin-arm64, unpack: tar -xf, file: raft }
          - { os: windows-latest, target: windows-x64, unpack: 7z x, file: raft.exe }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: oven-sh/setup-bun@v2
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - name: Run a cluster from the archive
        shell: bash
        run: |
          ${{ matrix.unpack }} dist/raft-*-${{ matrix.target }}.*
          bun build/smoke.ts ./raft-*/${{ matrix.file }}
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Run the command and a node from the npm tarballs
        shell: bash
        run: |
          mkdir project && cd project && npm init --yes && npm pkg set type=module
          npm install --offline ../dist/raft-lan-{,server-,${{ matrix.target }}-}[0-9]*.tgz
          npm ci --offline
          npx --offline raft-lan-server version
          sed -n '/^import /,/^await node.stop/p' node_modules/raft-lan-server/README.md >main.ts
          node main.ts

  # This job is separate, so that no npm package runs with the permission to publish.
  draft:
    needs: smoke
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      - name: Verify the checksums
        run: sha256sum --check --strict SHA256SUMS
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/src/docs/changelog.md"
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag \
            --title "raft $GITHUB_REF_NAME" \
            --notes "See the [change log]($changelog). INSTALL.txt says which files you need, and how to verify them."
