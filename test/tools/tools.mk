# The programs and images that tests need. None is installed on the machine, and none is a dependency of this module.

.PHONY: tools ci-tools node-is-there last-daemons last-release engine compose-images bin/vm bin/tally
CI_TOOLS = $(addprefix build/,debian-engine/dockerd apps/client.tar apps/databases.tar acme/pebble)
TOOLS = $(addprefix build/,engine/dockerd old-engine/dockerd apps/sql.tar manual/registry manual/internet \
	registry/usr/bin/docker-registry prometheus/usr/bin/prometheus s3/versitygw ntfy/usr/bin/ntfy \
	proxy/usr/bin/node issuers/node_modules projects/docker-compose projects/store-1.tar projects/store-2.tar wireguard/usr/bin/wg-quick \
	network/image.tar)

# The machine's packages and their lists come first, since apt changes them for one caller at a time.
ci-tools: go-is-there node-is-there
	@test/tools/setup.sh lab tests disks
	@bash -ec '. test/tools/images.sh; need_lists'
	@$(MAKE) -s -j 4 build bin/tally $(CI_TOOLS) last-daemons

tools: ci-tools ## all that make test-full needs: engines, images, servers and a browser
	@test/tools/setup.sh internet browser
	@$(MAKE) -s -j 4 voting-images guestbook-images $(TOOLS) last-release

# Debian's packages of Node.js are too old for the dashboard's tools.
node-is-there:
	@node -e 'process.exit(+(parseInt(process.versions.node) < 26))' 2>/dev/null || { echo "this needs Node.js 26 or later: https://nodejs.org/en/download" >&2; exit 1; }

last-daemons:
	@test/tools/build-revision.sh "$$(cat test/last-release)" >/dev/null

last-release:
	@test/tools/build-revision.sh "$$(cat test/last-release)" ./cmd/meshctl >/dev/null

bin/tally: go-is-there
	@go build -o $@ ./test/run/tally

bin/vm: go-is-there
	@test/programs/vm/setup.sh
	@go build -o $@ ./test/programs/vm

# The images of test/suites/databases: its client, and PostgreSQL, Redis, etcd, MariaDB and SQLite from this distribution's packages.
build/apps/client.tar: $(wildcard test/suites/databases/client/*.go) test/suites/databases/images.sh test/tools/images.sh | go-is-there
	@echo "building the client of the drills, $@"
	@go build -buildvcs=false -ldflags='-s -w -buildid=' -o bin/apps-client ./test/suites/databases/client
	@test/suites/databases/images.sh client bin/apps-client $@

build/apps/databases.tar: test/suites/databases/images.sh test/suites/databases/witness.sh \
		test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making an image of PostgreSQL, Redis and etcd, $@ (the first time takes a minute or two)"
	@test/suites/databases/images.sh databases $@

build/apps/sql.tar: test/suites/databases/images.sh test/suites/databases/sql.sh test/suites/databases/witness.sh \
		test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making an image of MariaDB and SQLite, $@"
	@test/suites/databases/images.sh sql $@

build/network/image.tar: test/suites/tasknetwork/image.sh test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making an image of coturn and WireGuard, $@"
	@test/suites/tasknetwork/image.sh $(@D)

# Only the long run and a benchmark need it.
build/apps/patroni.tar: examples/postgres/Dockerfile test/suites/databases/patroni.sh \
		test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making an image of Patroni, $@"
	@test/tools/suite.sh "$$(sed -n 's/^FROM debian:\(.*\)-slim$$/\1/p' $<)" test/suites/databases/patroni.sh $@

# Docker Compose, the reference of test/suites/compose. Debian has its version 2 since Debian 13.
build/projects/docker-compose: test/tools/unpack.sh
	@echo "unpacking Docker Compose below build/projects"
	@test/tools/suite.sh trixie test/tools/unpack.sh $@.root docker-compose
	@install $@.root/usr/libexec/docker/cli-plugins/docker-compose $@ && rm -r $@.root

compose-images: $(patsubst %,build/projects/%-1.tar,postgres mariadb redis rabbitmq wordpress) ## real servers for the long tests of test/suites/compose

build/projects/%.tar: $(wildcard test/suites/compose/images/*) test/tools/images.sh test/tools/unpack.sh | go-is-there
	@echo "making the image $@"
	@test/suites/compose/images/make.sh $@

# Debian's docker-registry for the tests, unpacked only: the package would run it as a service of this machine.
build/registry/usr/bin/docker-registry: test/tools/unpack.sh
	@echo "unpacking docker-registry below build/registry"
	@test/tools/unpack.sh build/registry docker-registry
	@touch $@

# Debian's Prometheus for the tests of deploy/monitoring, unpacked only, too. In the lab it runs in a container, with its C library.
# promtool is a package of its own since Debian 13.
build/prometheus/usr/bin/prometheus: test/tools/unpack.sh
	@echo "unpacking Prometheus below build/prometheus"
	@test/tools/unpack.sh build/prometheus prometheus $$(apt-cache pkgnames promtool) libc6
	@touch $@

# A server for messages to phones. Debian has it since version 13.
build/ntfy/usr/bin/ntfy: test/tools/unpack.sh
	@echo "unpacking ntfy below build/ntfy"
	@test/tools/suite.sh trixie test/tools/unpack.sh build/ntfy ntfy
	@touch $@

# The servers and clients with which test/suites/proxy compares the HTTP proxy with a direct connection.
build/proxy/usr/bin/node: test/suites/proxy/programs.sh test/suites/proxy/testdata/package-lock.json test/tools/unpack.sh | node-is-there
	@echo "unpacking servers and clients of HTTP and gRPC below build/proxy"
	@test/tools/suite.sh bookworm test/suites/proxy/programs.sh build/proxy
	@touch $@

# oidc-provider, with which test/suites/issuers imitates other issuers.
build/issuers/node_modules: test/suites/issuers/testdata/package-lock.json | node-is-there
	@echo "installing oidc-provider below build/issuers"
	@install -D -m 644 -t $(@D) $< $(<D)/package.json
	@npm ci --prefix $(@D) --ignore-scripts --no-audit --no-fund --silent
	@touch $@

# An OpenID Connect issuer, with all its libraries.
build/glewlwyd/usr/bin/glewlwyd: test/tools/unpack.sh
	@echo "unpacking Glewlwyd below build/glewlwyd"
	@test/tools/suite.sh bookworm sh -c 'test/tools/unpack.sh build/glewlwyd glewlwyd sqlite3 $$(apt-get -s --no-install-recommends install glewlwyd sqlite3 | grep -oP "^Inst \Kz?lib\S+")'
	@touch $@

# A server with the S3 protocol for tests of backups, from its source.
build/s3/versitygw: | go-is-there
	@echo "building versitygw, $@ (the first time takes a minute or two)"
	@cd / && GOBIN="$(CURDIR)/build/s3" go install -ldflags='-s -w' github.com/versity/versitygw/cmd/versitygw@v1.12.0

# An ACME server for tests of certificates. They need profiles, which that of Debian 13 lacks.
build/acme/pebble: test/tools/unpack.sh
	@echo "unpacking pebble below build/acme"
	@test/tools/suite.sh testing test/tools/unpack.sh $@.root pebble
	@install $@.root/usr/bin/pebble $@ && rm -r $@.root

# What the commands of the manual expect on the internet.
build/manual/registry: test/suites/docs/images.sh test/tools/images.sh build/manual/frontend $(wildcard test/programs/sample/*.go) | sample
	@echo "making the images of the manual, $@"
	@test/tools/suite.sh trixie test/suites/docs/images.sh $@

# The program of the image docker/dockerfile, which the builds of deployers use. Its further modules stay out of go.mod.
build/manual/frontend: | go-is-there
	@install -D -m 644 go.mod $@.mod && cp go.sum $@.sum
	@go build -mod=mod -modfile=$@.mod -ldflags='-s -w' -o $@ github.com/moby/buildkit/frontend/dockerfile/cmd/dockerfile-frontend

build/manual/internet: test/suites/docs/internet/main.go meshd/features/access/sso/ssotest/ssotest.go | go-is-there
	@go build -o $@ ./test/suites/docs/internet

build/clang/clang-14: test/tools/clang.sh
	@echo "unpacking clang of Debian 12 below build/clang"
	@test/tools/clang.sh

# It refuses a newer Go than the one that has built it, and conda-forge's is too old.
build/lint/golangci-lint: test/tools/tools.mk | go-is-there
	@echo "building golangci-lint, $@ (the first time takes some minutes)"
	@cd / && GOBIN="$(CURDIR)/build/lint" go install -ldflags='-s -w' github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
	@touch $@

ACTIONLINT = 1.7.12
build/lint/actionlint: | go-is-there
ifneq ($(shell command -v micromamba),)
	@micromamba create -q -y --no-deps -p "$(CURDIR)/$@.root" -c conda-forge actionlint=$(ACTIONLINT)
	@install $@.root/bin/actionlint $@ && rm -r $@.root
else
	@cd / && GOBIN="$(CURDIR)/build/lint" go install -ldflags='-s -w' github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT)
endif

build/h2spec/h2spec: | go-is-there
	@echo "building h2spec, $@"
	@cd / && GOBIN="$(CURDIR)/build/h2spec" go install github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible

# Docker Engine 29, with the client, containerd and runc of Debian's testing suite. Other targets use them if they come first in PATH: PATH="$$PWD/build/engine:$$PATH" make bench
engine: build/engine/dockerd ## build the current Docker Engine in build/engine

build/engine/dockerd: test/tools/current-engine.sh build/debian-engine/dockerd | go-is-there
	@echo "building the current Docker Engine, $@ (the first time takes some minutes)"
	@test/tools/current-engine.sh

build/debian-engine/dockerd: test/tools/engine.sh
	@echo "unpacking the Docker Engine of Debian's testing suite below build/debian-engine"
	@test/tools/engine.sh testing build/debian-engine

# The oldest engine that meshd supports, Debian 12's 20.10, in the same form.
build/old-engine/dockerd: test/tools/engine.sh
	@echo "unpacking the Docker Engine of Debian 12 below build/old-engine"
	@test/tools/engine.sh bookworm build/old-engine

# From Debian 12, whose programs run on every later system. Ubuntu 24.04 has no openresolv.
build/wireguard/usr/bin/wg-quick:
	@test/tools/suite.sh bookworm test/tools/unpack.sh build/wireguard wireguard-tools wireguard-go openresolv
