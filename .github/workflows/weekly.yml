# The tests that are too slow for each change, or need a machine of their own. Tests/Reliability.md explains them.
# test.yml explains the options of the containers.
name: weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest-swift:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: swift:latest
      options: --init
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make demo
      - run: make test

  # The build that gets the security updates of the system's OpenSSL and rabbitmq-c.
  dynamic:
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
      - run: make deps-test release LINK=dynamic
      - run: WORKQ_BINARY=$PWD/.build/release/workq make test-one NAME='TLSTests|[.]PeerTests|ReadmeTests|tutorial' LINK=dynamic STRICT=1 WHOLE=1

  floods:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make deps-test
      # Only floods of up to ten seconds also test a second signal.
      - run: WORKQ_TEST_FLOOD_SECONDS=10 make test-one NAME=FloodTests STRICT=1 WHOLE=1
      - run: WORKQ_TEST_FLOOD_SECONDS=60 make test-one NAME=FloodTests STRICT=1 WHOLE=1

  sanitizers:
    strategy:
      fail-fast: false
      matrix:
        sanitizer: [address, thread]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # Tests mount file systems, and ThreadSanitizer may have to turn off the randomisation of addresses.
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make test test-slow SANITIZE="$SANITIZER" STRICT=1
        env:
          SANITIZER: ${{ matrix.sanitizer }}
