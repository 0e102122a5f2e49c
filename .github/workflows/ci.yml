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
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: [quick, tagged, race]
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
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
          key: go-${{ matrix.stage }}-${{ hashFiles('go.sum', 'tools.sum') }}
      - name: Install micromamba, with which .ci/run installs golangci-lint, goreleaser, actionlint, restic and rclone
        if: matrix.stage != 'race'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}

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
