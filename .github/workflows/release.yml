# Builds the executables for all platforms and the npm package when a version tag is pushed, and
# attaches them and their checksums to a draft release. A maintainer reviews the draft and publishes
# it. Nothing is published on npm.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  release:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          # The build records the last commit that changed src/, so it needs the whole history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Check that the tag matches the version in package.json
        run: |
          expected="v$(node --print 'require("./package.json").version')"
          if [ "$GITHUB_REF_NAME" != "$expected" ]; then
            echo "The tag is $GITHUB_REF_NAME, but package.json says $expected." >&2
            exit 1
          fi
      - run: npm ci
      # The next step writes the checksums of all files in this directory, including the tarball.
      - name: Pack the library
        run: |
          mkdir -p build/out/release
          npm pack --pack-destination build/out/release
      - name: Build all targets
        run: npm run build -- --targets all
      - name: Verify the checksums
        working-directory: build/out/release
        run: sha256sum --check --strict SHA256SUMS
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/src/docs/changelog.md"
          gh release create "$GITHUB_REF_NAME" build/out/release/* --draft --verify-tag \
            --title "raft $GITHUB_REF_NAME" \
            --notes "See the [change log]($changelog). Verify your download against SHA256SUMS."
