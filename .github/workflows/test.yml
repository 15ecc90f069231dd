# A pull request must pass `make test` and the slow and fault tests on RabbitMQ 4.3, and `make test` on Ubuntu's RabbitMQ. What lands
# on main, and what is released, must pass all that .ci/run has, which adds the package and the speed, on every supported RabbitMQ.
name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # Tests mount file systems, and so do the brokers from other releases of Debian. Without --init, process 1 is tail, which
    # reaps no orphans, so a test would wait for their process group for ever. Only the host's /dev gets new loop devices.
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - if: github.event_name == 'pull_request'
        run: make test test-slow test-faults RABBITMQ=4.3 STRICT=1 WHOLE=1
      - if: github.event_name != 'pull_request'
        run: ONE_VERSION=1 .ci/run

  # The README's two commands as a new user runs them: without privileges, and with second tries. Docker on a Mac is arm64.
  readme:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    container:
      image: swift:6.3-noble
      options: --init
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make demo
      - run: make test

  # SwiftPM's own commands, without make's flags. Tests that need a broker are skipped.
  swiftpm:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make deps-build
      - run: swift build
      - run: swift run workq --version
      - run: make deps-test
      - run: swift test

  versions:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - id: list
        run: echo "list=$(Tests/Scripts/make-broker --versions | jq -cR 'split(" ")')" >>"$GITHUB_OUTPUT"

  rabbitmq:
    needs: versions
    strategy:
      fail-fast: false
      matrix:
        version: ${{ fromJSON(needs.versions.outputs.list) }}
        # The job "test" has run all tests on this version.
        exclude: [version: "4.3"]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      - run: make test-version RABBITMQ="$VERSION_OF_RABBITMQ" STRICT=1 WHOLE=1
        env:
          VERSION_OF_RABBITMQ: ${{ matrix.version }}
