name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false} # tests build the last release
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod, cache: false}
      - run: sudo env "PATH=$PATH" CI=true bash .ci/run
