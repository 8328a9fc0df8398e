name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false} # tags give the version
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod, cache: false}
      - env:
          KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          sudo apt-get update && sudo apt-get install -y qemu-user-static # for the lab's image for arm64
          printenv KEY >"$RUNNER_TEMP/key"
          sudo env "PATH=$PATH" make release "RELEASE_KEY=${KEY:+$RUNNER_TEMP/key}"
      - uses: actions/upload-artifact@v4
        with: {name: release, path: dist}
