# A tag such as v2.0.0 makes a release: package, archive and checksums for amd64 and arm64. CONTRIBUTING.md has the steps.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read

  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
    # The program runs on this release of Debian and later ones. 'make test-package' mounts a fresh system, and
    # test.yml explains the other options.
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@8e8c483db84b4bee98b60c0593521ed34d9990e8 # v6.0.1
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends make
      - run: make test-package TAG="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: ${{ matrix.runner }}
          path: |
            .build/packages/workq-*.tar.gz
            .build/packages/workq-*.sha256
            .build/packages/workq_*.deb
          include-hidden-files: true
          if-no-files-found: error

  release:
    needs: [test, packages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          path: packages
          merge-multiple: true
      - run: >-
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag
          --notes "CHANGELOG.md says what is new, and how to upgrade." packages/*
        env:
          GH_TOKEN: ${{ github.token }}
