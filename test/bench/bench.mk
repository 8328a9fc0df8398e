# The benchmarks. docs/benchmarks.md has their methods and figures.

.PHONY: bench bench-net bench-vpn bench-responses bench-socket bench-encryption bench-failover bench-steady bench-swarm bench-deploy bench-volumes bench-http bench-dns bench-scale bench-compose

# bench, bench-connections, bench-net, bench-socket and bench-swarm fail if the working tree is worse than the revision BASE, by default
# the last release. BASE= compares with none.
BASE ?= $(shell cat test/last-release)
ROUNDS ?= 8
COMPARE = -rounds $(ROUNDS) $(if $(BASE),-base "$(or $(shell PATH="$(PATH)" test/tools/build-revision.sh '$(BASE)'),$(error cannot build $(BASE)))")

bench: setup build ## the start of tasks, against the last release
	go run ./test/bench $(COMPARE) create

bench-net: setup build bench-encryption ## the network: encrypted, and in a trusted subnet against the last release
	go run ./test/bench $(COMPARE) net

bench-vpn: setup build ## a cluster whose nodes are in a VPN
	go build -o build/bench/wireguard golang.zx2c4.com/wireguard
	go run ./test/bench $(COMPARE) vpn

# FIGURES=tasks,rate,million selects some. The million needs 16 GiB of memory.
.PHONY: bench-connections
bench-connections: ROUNDS = 50
bench-connections: setup build engine ## a million connections against DNAT, and the cost of an idle node
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench $(COMPARE) -figures "$(FIGURES)" connections

bench-responses: setup build ## the cost of counting responses of HTTP
	go run ./test/bench -rounds 400 responses

bench-socket: ROUNDS = 100
bench-socket: setup build ## the engine's commands through meshd, against the last release
	go run ./test/bench $(COMPARE) socket

bench-encryption: setup build ## the default path between nodes, against a bare WireGuard device
	go run ./test/bench -rounds 5 encryption

# Measures failover after the holder of a floating address, the leader or a worker loses power. Takes a quarter of an hour.
bench-failover: setup build build/bench/keepalived.tar ## the pauses after power cuts
	go run ./test/bench -rounds 10 address
	go run ./test/bench -rounds 20 failover

# Fails if a floating address moves within an hour in which all processors are busy.
bench-steady: setup build build/bench/keepalived.tar ## false moves of a floating address under load
	go run ./test/bench -rounds $(or $(MINUTES),60) steady

build/bench/keepalived.tar: test/bench/keepalived-image.sh test/tools/images.sh test/tools/unpack.sh | go-is-there
	@test/bench/keepalived-image.sh $@

bench-swarm: setup build ## services against Docker Swarm: encrypted, and in a trusted subnet also against the last release
	go run ./test/bench -rounds $(ROUNDS) -encrypted swarm
	go run ./test/bench $(COMPARE) swarm

# ARGS="-only deploys -rounds 5 -seed 2" selects groups of operations, and changes the defaults.
.PHONY: bench-operations
bench-operations: setup build engine build/projects/docker-compose ## everyday operations, against Docker Swarm, Compose and the last release
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench/operations \
		$(if $(BASE),-base "$(shell PATH="$(PATH)" test/tools/build-revision.sh '$(BASE)' ./cmd/meshctl)") $(ARGS)

# From a finished build until three nodes serve it: Docker Swarm with a registry, and meshd without.
bench-deploy: setup build engine build/registry/usr/bin/docker-registry ## from a build to all nodes, against Docker Swarm
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench -rounds $(ROUNDS) deploy

# FIGURES=wake,step,awake,idle selects some.
.PHONY: bench-sleep
bench-sleep: setup build engine guestbook-images ## waking against docker start, scaling, and the cost of sleep
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench -rounds $(ROUNDS) -figures "$(FIGURES)" sleep

.PHONY: bench-primary
bench-primary: setup build engine build/apps/patroni.tar ## following the primary of a database, against HAProxy
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench -rounds $(ROUNDS) primary

.PHONY: bench-devices
bench-devices: setup build engine build/wireguard/usr/bin/wg-quick ## the tunnel of a device, against plain WireGuard
	go build -o build/bench/wireguard golang.zx2c4.com/wireguard
	PATH="$(CURDIR)/build/engine:$$PATH" go run ./test/bench -rounds $(ROUNDS) devices

.PHONY: bench-logs
bench-logs: setup ## a search of kept logs, against zstd and grep
	@test/tools/setup.sh zstd
	go test ./orchestrator/logs/kept -run '^$$' -bench Search -benchtime 5x

# Moves and backups of volumes beside rsync and restic. It needs 20 GB of disk.
bench-volumes: setup build build/apps/databases.tar build/bench/rsync.tar ## moves and backups, against rsync and restic
	@test/tools/setup.sh rsync
	go run ./test/bench -rounds 3 volumes

build/bench/rsync.tar: test/bench/rsync-image.sh test/tools/images.sh test/tools/unpack.sh | go-is-there
	@test/bench/rsync-image.sh $@

# The HTTP proxy beside Traefik, Caddy, nginx and HAProxy.
bench-http: setup build ## the HTTP proxy against others
	@test/bench/http/setup.sh
	go run ./test/bench/http $(if $(BASE),-base "$(shell PATH="$(PATH)" test/tools/build-revision.sh '$(BASE)')/meshd-http") $(ARGS)

bench-dns: setup build ## the resolver against others
	@test/bench/dns/setup.sh
	go run ./test/bench/dns -coredns build/bench/coredns

# A thousand simulated nodes under three real managers: some minutes, 2 GB of memory. ARGS="-nodes 100 -services 90 -large 1000" makes it smaller.
bench-scale: go-is-there ## a thousand simulated nodes
	go run ./test/bench/scale $(ARGS)

bench-compose: tools ## meshctl compose against Docker Compose, until a service serves
	PATH="$(CURDIR)/build/engine:$$PATH" go test ./test/suites/compose -run '^$$' -bench Serving -benchtime $(ROUNDS)x
