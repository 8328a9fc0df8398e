name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false} # tests build the last release
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod, cache: false}
      - uses: actions/setup-node@v4
        with: {node-version: 26}
      - name: Make room # runners guarantee 14 GB, and the tools and caches take 16
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift /opt/hostedtoolcache/CodeQL
      - name: Test on Debian 13 # the tests take engines, servers and a browser from Debian's packages
        run: sudo env "PATH=$PATH" CI=true test/run/fresh.sh bash .ci/run
