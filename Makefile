# make demo: a cluster on this machine, with an app on it.   make test: the tests.   Both set up what is missing. make help lists the rest.

# The compiler of the eBPF programs, and Go's usual place, for shells that do not have it in their PATH.
export PATH := $(CURDIR)/build/clang:$(PATH):/usr/local/go/bin:/usr/local/sbin:/usr/sbin:/sbin
# Static binaries: they run on any distribution, and no C compiler is needed.
export CGO_ENABLED := 0
# Without paths in the programs, all checkouts and tools share Go's build cache.
export GOFLAGS := $(filter-out -trimpath,$(shell PATH="$(PATH)" go env GOFLAGS 2>/dev/null)) -trimpath

.PHONY: help demo demo-down build programs packages release sample voting-images setup check lint test test-full test-ci test-long fuzz vulncheck generate pictures go-is-there
.DEFAULT_GOAL := build

help:
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / {printf "make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

demo: ## start a cluster with apps on it, on this machine or else in a container
	@test/demo/start.sh

demo-down: ## remove that cluster
	@test/demo/start.sh down

build: programs restic ## the programs, in bin/

programs: go-is-there sample
	@echo "building bin/meshd, bin/meshd-http and bin/meshctl (the first time takes a minute or two)"
	@go build -o bin/ ./cmd/meshd ./cmd/meshd-http ./cmd/meshctl

# meshd runs it for backups of volumes.
.PHONY: restic
restic: build/restic/restic
	@install -C -D $< bin/meshd-restic

build/restic/restic: cmd/packaging/restic.sh | go-is-there
	@echo "building restic, $@ (the first time takes a minute or two)"
	@cmd/packaging/restic.sh build/restic

# In dist/: .deb and .rpm for amd64 and arm64, and archives of meshctl for Linux, macOS and Windows. ARCH="amd64 darwin/arm64" selects some.
packages: go-is-there ## the packages and archives, in dist/
	@cmd/packaging/build.sh $(ARCH)

release: build/release/cyclonedx-gomod ## the same with all that a download page needs; RELEASE_KEY=FILE signs it
	@test/tools/setup.sh release
	@cmd/packaging/release.sh $(ARCH)

build/release/cyclonedx-gomod: | go-is-there
	@cd / && GOBIN="$(CURDIR)/$(@D)" go install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

# The same source gives the same image ID.
sample: go-is-there
	@echo "building the sample image, build/sample.tar"
	@go build -buildvcs=false -ldflags='-s -w -buildid=' -o bin/sample ./test/programs/sample
	@go run ./test/programs/sample/image bin/sample build/sample.tar

# The voting app's images, examples/voting: its programs, and Redis and PostgreSQL from this distribution's packages.
voting-images: build/voting/app.tar build/voting/databases.tar

build/voting/app.tar: $(wildcard examples/voting/*.go) examples/voting/go.sum examples/voting/images.sh test/tools/images.sh | go-is-there
	@echo "building the voting app's image, $@"
	@go build -C examples/voting -buildvcs=false -ldflags='-s -w -buildid=' -o ../../bin/voting .
	@examples/voting/images.sh app bin/voting $@

build/voting/databases.tar: examples/voting/images.sh examples/voting/postgres.sh test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making images of Redis and PostgreSQL, $@ (the first time takes a minute or two)"
	@examples/voting/images.sh databases $@

# Stand-ins for the public images of examples/guestbook.
.PHONY: guestbook-images
guestbook-images: build/guestbook/bases.tar

build/guestbook/bases.tar: test/demo/bases.sh examples/voting/postgres.sh test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making images of Python and PostgreSQL, $@"
	@test/demo/bases.sh $@

setup:
	@test/tools/setup.sh lab internet tests

check: go-is-there ## in three minutes: compile everything, and lint and test the changed packages
	@test/run/check.sh

lint: build/lint/golangci-lint build/lint/actionlint build/clang/clang-14 ## formatting, vet, golangci-lint, actionlint and the generated eBPF objects
	@CI=1 test/run/lint.sh

test: go-is-there ## the tests that need no more than the demo; STEP=name runs one step, and STEP=help lists them
	@test/run/test.sh basic $(STEP)

test-full: go-is-there ## also those with other engines and kernels, real servers and a browser; takes STEP too
	@test/run/test.sh full $(STEP)

test-ci: go-is-there ## what CI runs: make test unless it has passed, the linters, the race detector and some labs
	@test/run/test.sh ci

test-long: go-is-there ## everything else, before a release; it resumes, takes STEP too, and SHORT=1 uses few seeds
	@test/run/long.sh $(STEP)

fuzz: go-is-there restic ## each fuzzer for two minutes; FUZZ=dns and FUZZTIME=10s narrow that
	@test/run/fuzz.sh

vulncheck: go-is-there ## known vulnerabilities that this code can reach; needs the public database
	@test/suites/vulncheck/run.sh

generate: go-is-there build/clang/clang-14 ## compile the eBPF programs; go build does not need clang
	go generate ./...

pictures: setup build ## take the screenshots in docs/images again
	@test/tools/setup.sh browser
	MESHD_PICTURES=1 go test -count=1 ./test/suites/dashboard -run 'TestDashboard/(reasons|crash|usage|pictures)'

include test/tools/tools.mk test/bench/bench.mk

go-is-there:
	@command -v go >/dev/null || { echo "Go is missing: https://go.dev/doc/install (the version that go.mod names, or later)" >&2; exit 1; }
	@go list -m >/dev/null || { echo "$$(go version): go.mod names Go $$(sed -n 's/^go //p' go.mod), this one cannot use it: https://go.dev/doc/install" >&2; exit 1; }
