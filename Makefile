# make demo: a cluster on this machine, with an app on it.   make test: every test.   Both set up what is missing.

# The compiler of the eBPF programs, and Go's usual place, for shells that do not have it in their PATH.
export PATH := $(CURDIR)/build/clang:$(PATH):/usr/local/go/bin:/usr/local/sbin:/usr/sbin:/sbin
# Static binaries: they run on any distribution, and no C compiler is needed.
export CGO_ENABLED := 0

.PHONY: demo demo-down build packages sample voting-images apps-images registry prometheus object-store acme-server setup check fuzz lint vulncheck test test-apps test-vm test-race test-race-e2e test-upgrade test-migration test-hosts test-packages test-setup test-traefik-move test-traefik-labels test-renewals test-h2spec traefik bench bench-dns bench-http bench-net bench-policy test-policy bench-encryption bench-failover bench-scale bench-swarm engine generate go-is-there browser linters pictures
.DEFAULT_GOAL := build

demo: go-is-there
	@test/demo/prepare.sh
	@test/demo/demo.sh

# Uses the existing binary, so that a lab can be removed even if the tree no longer compiles.
demo-down:
	@[ -x bin/meshctl ] || $(MAKE) build
	@bin/meshctl lab down --name $${LAB:-lab}

build: go-is-there sample restic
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
packages: go-is-there
	@cmd/packaging/build.sh $(ARCH)

# The same source in the same directory gives the same image ID. -trimpath would compile the standard library a second time.
sample: go-is-there
	@echo "building the sample image, build/sample.tar"
	@go build -buildvcs=false -ldflags='-s -w -buildid=' -o bin/sample ./test/sample
	@go run ./test/sample/image bin/sample build/sample.tar

# The voting app's images, examples/voting: its programs, and Redis and PostgreSQL from this distribution's packages.
voting-images: build/voting/app.tar build/voting/databases.tar

build/voting/app.tar: $(wildcard examples/voting/*.go) examples/voting/go.sum examples/voting/images.sh test/images.sh | go-is-there
	@echo "building the voting app's image, $@"
	@go build -C examples/voting -buildvcs=false -ldflags='-s -w -buildid=' -o ../../bin/voting .
	@examples/voting/images.sh app bin/voting $@

build/voting/databases.tar: examples/voting/images.sh examples/voting/postgres.sh test/images.sh test/unpack.sh | go-is-there
	@echo "making images of Redis and PostgreSQL, $@ (the first time takes a minute or two)"
	@examples/voting/images.sh databases $@

# Stand-ins for the public images of examples/guestbook.
.PHONY: guestbook-images test-source bench-deploy
guestbook-images: build/guestbook/bases.tar

build/guestbook/bases.tar: test/demo/bases.sh examples/voting/postgres.sh test/images.sh test/unpack.sh | go-is-there
	@echo "making images of Python and PostgreSQL, $@"
	@test/demo/bases.sh $@

# The images of the drills, test/apps: their client, and PostgreSQL, Redis, etcd, MariaDB and SQLite from this distribution's packages.
apps-images: build/apps/client.tar build/apps/databases.tar build/apps/sql.tar

build/apps/client.tar: $(wildcard test/apps/client/*.go) test/apps/images.sh test/images.sh | go-is-there
	@echo "building the client of the drills, $@"
	@go build -trimpath -buildvcs=false -ldflags='-s -w -buildid=' -o bin/apps-client ./test/apps/client
	@test/apps/images.sh client bin/apps-client $@

build/apps/databases.tar: test/apps/images.sh test/apps/witness.sh test/images.sh test/unpack.sh | go-is-there
	@echo "making an image of PostgreSQL, Redis and etcd, $@ (the first time takes a minute or two)"
	@test/apps/images.sh databases $@

build/apps/sql.tar: test/apps/images.sh test/apps/sql.sh test/apps/witness.sh test/images.sh test/unpack.sh | go-is-there
	@echo "making an image of MariaDB and SQLite, $@"
	@test/apps/images.sh sql $@

# Debian's docker-registry for the tests, unpacked only: the package would run it as a service of this machine.
registry: build/registry/usr/bin/docker-registry

build/registry/usr/bin/docker-registry: test/unpack.sh
	@echo "unpacking docker-registry below build/registry"
	@test/unpack.sh build/registry docker-registry
	@touch $@

# Debian's Prometheus for the tests of deploy/monitoring, unpacked only, too. In the lab it runs in a container, with its C library.
# promtool is a package of its own since Debian 13.
prometheus: build/prometheus/usr/bin/prometheus

build/prometheus/usr/bin/prometheus: test/unpack.sh
	@echo "unpacking Prometheus below build/prometheus"
	@test/unpack.sh build/prometheus prometheus $$(apt-cache pkgnames promtool) libc6
	@touch $@

# A server with the S3 protocol for tests of backups, from its source. It is no dependency of this module.
object-store: build/s3/versitygw

build/s3/versitygw: | go-is-there
	@echo "building versitygw, $@ (the first time takes a minute or two)"
	@cd / && GOBIN="$(CURDIR)/build/s3" GOFLAGS=-trimpath go install -ldflags='-s -w' github.com/versity/versitygw/cmd/versitygw@v1.8.0

# An ACME server for tests of certificates, from its source. It is no dependency of this module.
acme-server: build/acme/pebble

build/acme/pebble: | go-is-there
	@echo "building pebble, $@"
	@cd / && GOBIN="$(CURDIR)/build/acme" GOFLAGS=-trimpath go install -ldflags='-s -w' github.com/letsencrypt/pebble/v2/cmd/pebble@v2.10.3

# What the commands of the manual expect on the internet: images, a registry, an ACME server and an object store.
.PHONY: manual-servers test-manual test-tutorial
manual-servers: build/manual/registry build/manual/internet registry object-store acme-server

build/manual/registry: test/docs/images.sh test/images.sh $(wildcard test/sample/*.go) | sample
	@echo "making the images of the manual, $@"
	@test/suite.sh trixie test/docs/images.sh $@

build/manual/internet: test/docs/internet/main.go | go-is-there
	@go build -o $@ ./test/docs/internet

# Traefik from conda-forge, unless TRAEFIK names one.
traefik:
	[ -x "$${TRAEFIK:-build/bench/conda/bin/traefik}" ] || micromamba create -q -y -p "$(CURDIR)/build/bench/conda" -c conda-forge traefik

setup:
	@test/setup.sh lab tests

# What test/lint.sh needs: clang for the eBPF programs, and golangci-lint from its source. It is no dependency of this module.
linters: build/lint/golangci-lint build/clang/clang-14

build/clang/clang-14: test/clang.sh
	@echo "unpacking clang of Debian 12 below build/clang"
	@test/clang.sh

build/lint/golangci-lint: Makefile | go-is-there
	@echo "building golangci-lint, $@ (the first time takes some minutes)"
	@cd / && GOBIN="$(CURDIR)/build/lint" GOFLAGS=-trimpath go install -ldflags='-s -w' github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
	@touch $@

browser:
	@test/setup.sh browser

# Regenerates the screenshots in docs/images by running the dashboard tests.
pictures: setup browser build
	MESHD_PICTURES=1 go test -count=1 ./test/dashboard

test: setup build
	@test/run.sh

# Makes GOALS in a clone of HEAD on a minimal Debian 13, to show that they set up all that they need.
GOALS ?= demo demo-down test
.PHONY: test-fresh
test-fresh: go-is-there
	@test/fresh.sh make $(GOALS)

# PostgreSQL, Redis and etcd lose no acknowledged write in 200 faults, and in power cuts during transfers of volumes. MariaDB and SQLite survive
# 60 steps of a tired operator. That takes about an hour and a half. ARGS="-apps.seed=7 -apps.faults=50" repeats the start of a run.
test-apps: setup build apps-images
	@test/setup.sh disks
	go test ./test/apps -count=1 -v -timeout 3h -apps.faults=200 -apps.every-cut -apps.steps=60 $(ARGS)

# Tests the code that calls the kernel on Debian's 6.12, 6.1 and 5.10, in a quarter of an hour. make test runs a part of it. For one package: go run ./test/vm -kernel 6.1 ./overlay -run TestX
test-vm: setup build
	@test/vm/run.sh test-vm

# The tests of the control plane, the API, the HTTP proxy and DNS with the race detector. CI runs it after make test.
# With -short, heavy tests use fewer seeds and smaller sizes, or are skipped. make test runs them in full.
test-race: setup build object-store acme-server
	CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -short -count=1 -vet=off -ldflags='-s -w' -timeout 30m ./meshd/... ./orchestrator/... ./certs/... ./dns/...

# The end-to-end tests with daemons that detect data races. ARGS="-run TestCluster" makes it shorter.
test-race-e2e: setup build engine voting-images registry prometheus object-store acme-server
	@test/e2e/race.sh $(ARGS)

# Upgrades a cluster of the release 8b1f74e5 node by node under load, and one of d37aca29 with volumes and backups. The first run builds these releases from the history of this repository.
test-upgrade: setup build
	go test ./test/e2e -count=1 -timeout 20m -v -run TestUpgrade -e2e.upgrade

# examples/guestbook goes from its source to HTTPS on three nodes, while the leader and other nodes lose power: some minutes.
test-source: setup build engine guestbook-images
	PATH="$(CURDIR)/build/engine:$$PATH" go test ./test/e2e -count=1 -timeout 20m -v -run TestSource -e2e.source

# Real packets obey random rules in all setups, faults of nodes open nothing, and the voting app runs with its suggested rules through 50 updates.
test-policy: setup build engine voting-images
	go test ./test/dataplane -count=1 -timeout 30m -run '^TestPolicy$$' -policy.all -policy.seeds 30
	PATH="$(CURDIR)/build/engine:$$PATH" go test ./test/e2e -count=1 -timeout 30m -v -run '^TestPolicyFaults$$' -e2e.policy-faults
	PATH="$(CURDIR)/build/engine:$$PATH" go test ./test/e2e -count=1 -timeout 30m -v -run '^TestPolicy$$' -e2e.policy-updates 50

# A client calls one floating address through power cuts, reboots, partitions and an upgrade, also with mixed drivers: ten minutes on an idle machine.
.PHONY: test-entry
test-entry: setup build
	go test ./test/e2e -count=1 -timeout 20m -v -run '^TestEntry$$' -e2e.entry-faults
	go test ./test/e2e -count=1 -timeout 20m -v -run '^TestEntry$$' -e2e.entry-faults -e2e.entry-bridge node2,node3

# No call is lost while a service moves from a real Docker swarm with its routing mesh: about ten minutes, in a virtual machine. NODES=2 is quicker.
test-migration: setup build
	test/vm/setup.sh
	go build -o bin/ ./test/vm
	bin/vm -kernel 6.12 -processors 1 -memory 4096 -timeout 40m test/migration/ingress.sh $(NODES)

# No request is lost while HTTPS moves from a real Traefik, with its ports in either mode: some minutes.
test-traefik-move: setup build acme-server traefik
	test/migration/traefik.sh
	MODE=host test/migration/traefik.sh

# A real Traefik answers the requests of meshd/web/proxy/testdata/traefik.txt as meshd does.
test-traefik-labels: traefik
	go test ./meshd/web/proxy -count=1 -run 'TestLabels.*Traefik' -traefik.compare="$${TRAEFIK:-$(CURDIR)/build/bench/conda/bin/traefik}"

# Containers get the same environment, command, mounts and ports as from Docker Compose, which comes from conda-forge unless COMPOSE names it.
COMPOSE ?= $(CURDIR)/build/compose/bin/docker-compose
.PHONY: test-compose bench-compose
test-compose: setup build engine
	[ -x "$(COMPOSE)" ] || micromamba create -q -y -p "$(CURDIR)/build/compose" -c conda-forge docker-compose
	@test/compose/compare.sh "$(COMPOSE)"

# compose up beside stack deploy, for a project without changes.
bench-compose: setup build engine manual-servers
	@test/docs/lab.sh -- "$(CURDIR)/test/compose/bench.sh"

# A year of renewals with a changed email address, a lost node and a failing authority, in three minutes.
test-renewals: acme-server
	go test ./meshd/web/certificates -count=1 -run TestYear -certificates.day=500ms

# Tests container networking on Debian machines with ufw, firewalld and the like, in 15 minutes. HOSTS="ufw dnsmasq" makes it shorter.
test-hosts: setup build
	@test/hosts/run.sh $(HOSTS)

# The package on a Debian machine, as users install, upgrade and remove it: some minutes, most of them for building.
test-packages: setup build
	@test/hosts/packages.sh

# Runs the guides of the manual in a lab. make test runs some of them. PAGES="services http" selects others.
test-manual: setup build engine manual-servers guestbook-images
	@test/docs/lab.sh $(PAGES)

# Runs the tutorial from a laptop, over ssh, on three Debian 13 machines with a sudo user.
test-tutorial: setup build manual-servers guestbook-images
	@test/hosts/tutorial.sh

test-setup: setup build
	@test/hosts/setup.sh
	@test/hosts/beside.sh

# The HTTP proxy passes each case of h2spec that Go's own server passes.
test-h2spec: build/h2spec/h2spec
	go test ./meshd/web/proxy -count=1 -v -run TestH2spec -h2spec "$(CURDIR)/$<"

build/h2spec/h2spec: | go-is-there
	@echo "building h2spec, $@"
	@cd / && GOBIN="$(CURDIR)/build/h2spec" go install github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible

# Formatting, vet, golangci-lint and the generated eBPF objects. make check runs them too, but skips those whose tools are missing.
lint: linters
	@CI=1 test/lint.sh

check: go-is-there
	@test/check.sh

# Runs each fuzzer for two minutes. FUZZTIME=10s changes that, and FUZZ=dns selects fuzzers by directory or name.
fuzz: go-is-there
	@test/fuzz.sh

# Known vulnerabilities that this code can reach, by the public Go vulnerability database. Error 1: there are some; Error 2: not checked, e.g. offline.
vulncheck: go-is-there
	@test/vulncheck/run.sh

# bench, bench-net and bench-swarm fail if the working tree is worse than the revision BASE, by default the last release. BASE= compares with none.
BASE ?= $(shell git describe --tags --abbrev=0 --match 'v*' 2>/dev/null || echo 8b1f74e5)
ROUNDS ?= 8
COMPARE = -rounds $(ROUNDS) $(if $(BASE),-base "$(or $(shell PATH="$(PATH)" test/build-revision.sh '$(BASE)'),$(error cannot build $(BASE)))")

bench: setup build
	go run ./test/bench $(COMPARE) create

bench-net: setup build bench-policy
	go run ./test/bench $(COMPARE) net

bench-policy: setup build
	go run ./test/bench -rounds 80 policy

# With this machine's WireGuard, then with that of a kernel in a virtual machine.
bench-encryption: setup build
	test/vm/setup.sh
	go build -o bin/ ./test/bench ./test/vm
	bin/bench -rounds 5 encryption
	bin/vm -kernel 6.12 -memory 4096 -timeout 60m bin/bench -rounds 5 encryption

# Measures failover after the holder of a floating address, the leader or a worker loses power. Takes a quarter of an hour.
bench-failover: setup build build/bench/keepalived.tar
	go run ./test/bench -rounds 10 address
	go run ./test/bench -rounds 20 failover

# Fails if a floating address moves within an hour in which all processors are busy.
.PHONY: bench-steady
bench-steady: setup build build/bench/keepalived.tar
	go run ./test/bench -rounds 60 steady

build/bench/keepalived.tar: test/bench/keepalived-image.sh test/images.sh test/unpack.sh | go-is-there
	@test/bench/keepalived-image.sh $@

# Compares services and the network on Docker Swarm and on meshd. The parts that need IPVS then run in a virtual machine whose kernel has it.
bench-swarm: setup build
	test/vm/setup.sh
	go build -o bin/ ./test/bench ./test/vm
	status=0; \
	bin/bench $(COMPARE) swarm || status=1; \
	bin/bench $(COMPARE) -services 0 net || status=1; \
	bin/vm -kernel 6.12 -memory 6144 -timeout 3h bin/bench $(COMPARE) -nodes 2 -tasks 3 -figures requests,update swarm && exit $$status

# From a finished build until three nodes serve it: Docker Swarm with a registry, and meshd without.
bench-deploy: setup build engine registry
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench -rounds $(ROUNDS) deploy

# Moves and backups of volumes beside rsync and restic. It needs 20 GB of disk.
.PHONY: bench-volumes
bench-volumes: setup build build/apps/databases.tar build/bench/rsync.tar
	@test/setup.sh rsync
	go run ./test/bench -rounds 3 volumes

build/bench/rsync.tar: test/bench/rsync-image.sh test/images.sh test/unpack.sh | go-is-there
	@test/bench/rsync-image.sh $@

# The HTTP proxy beside Traefik, Caddy, nginx and HAProxy.
bench-http: setup build
	@test/bench/http/setup.sh
	go run ./test/bench/http

bench-dns: setup build
	@test/bench/dns/setup.sh
	go run ./test/bench/dns -coredns build/bench/coredns

# A thousand simulated nodes under three real managers: some minutes, 2 GB of memory. ARGS="-nodes 100 -services 90 -large 1000" makes it smaller.
bench-scale: go-is-there
	go run ./test/scale $(ARGS)

# Docker Engine 29, with the client, containerd and runc of Debian's testing suite. Other targets use them if they come first in PATH: PATH="$$PWD/build/engine:$$PATH" make bench
engine: build/engine/dockerd

build/engine/dockerd: test/current-engine.sh build/debian-engine/dockerd | go-is-there
	@echo "building the current Docker Engine, $@ (the first time takes some minutes)"
	@test/current-engine.sh

build/debian-engine/dockerd: test/engine.sh
	@echo "unpacking the Docker Engine of Debian's testing suite below build/debian-engine"
	@test/engine.sh testing build/debian-engine

# The oldest engine that meshd supports, Debian 12's 20.10, in the same form.
.PHONY: old-engine
old-engine: build/old-engine/dockerd

build/old-engine/dockerd: test/engine.sh
	@echo "unpacking the Docker Engine of Debian 12 below build/old-engine"
	@test/engine.sh bookworm build/old-engine

# Compiles the eBPF programs. go build does not need clang.
generate: go-is-there build/clang/clang-14
	go generate ./...

go-is-there:
	@command -v go >/dev/null || { echo "Go is missing: https://go.dev/doc/install (the version that go.mod names, or later)" >&2; exit 1; }
	@go list -m >/dev/null || { echo "$$(go version): go.mod names Go $$(sed -n 's/^go //p' go.mod), this one cannot use it: https://go.dev/doc/install" >&2; exit 1; }
