name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # .ci/run installs Debian packages, and some tests create mount and network namespaces.
    container:
      image: golang:1.26-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: v2.11.2
          install-only: true
      - run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - name: Install micromamba, with which .ci/run installs restic and rclone
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: docker build --tag station .
      - run: docker run --rm station station version
      - run: >-
          docker run --rm --env RESTIC_PASSWORD=test --env RESTIC_REPOSITORY=/tmp/repository station
          sh -ec 'restic init; restic backup /etc/ssl/certs/ca-certificates.crt; ls "$RESTIC_CACHE_DIR"'
