package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/test/bench/table"
)

const (
	patroniImage = "localhost/apps/patroni"
	promotionRow = "from a promotion to the first write, s"
	pgbenchRow   = "pgbench, transactions/s"

	// serveHAProxy has the settings of the haproxy.cfg that comes with Patroni.
	serveHAProxy = `cat >/tmp/haproxy.cfg <<END
global
	maxconn 100
listen db
	bind *:5432
	mode tcp
	retries 2
	timeout client 30m
	timeout connect 4s
	timeout server 30m
	timeout check 5s
	option httpchk
	http-check expect status 200
	default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
	server db-1 db-1:5432 maxconn 100 check port 8008
	server db-2 db-2:5432 maxconn 100 check port 8008
	server db-3 db-3:5432 maxconn 100 check port 8008
END
exec haproxy -f /tmp/haproxy.cfg`
	haproxyInterval = 3 * time.Second

	// startWriters saves in the background when the next primary first commits a write through each name.
	startWriters = `old=$(psql -Atc 'SELECT pg_postmaster_start_time()')
export write="INSERT INTO writes SELECT 1 / (pg_postmaster_start_time() <> '$old')::int"
rm -f /tmp/first-*
for host in db haproxy; do
	PGHOST=$host timeout 60 sh -c 'until psql -qc "$write"; do sleep 0.1; done; date +%s.%N >/tmp/first-$PGHOST' &
done >/dev/null 2>&1`
	firstWrite = `timeout 60 sh -c "until [ -s /tmp/first-$1 ]; do sleep 1; done"; cat /tmp/first-$1`
	// promotedAt prints the time at which the primary began its timeline.
	promotedAt = `stat -c %.9Y /var/lib/postgresql/patroni/pg_wal/*.history | tail -n 1`
)

// primaryBench has examples/postgres, HAProxy in front of it, and a container for clients.
type primaryBench struct{ script }

func benchPrimary(ctx context.Context, n *netBench) error {
	b := &primaryBench{script{netBench: n}}
	b.step(func() error { return n.lab.Load(ctx, "build/apps/patroni.tar") })
	b.on(ctx, "node1", "env", "POSTGRES_PASSWORD=bench", "PATRONI_IMAGE="+patroniImage, b.beside("meshctl"),
		"stack", "deploy", "--detach=false", "--resolve-image=never", "-c", "examples/postgres/stack.yaml", "pg")
	create := []string{"service", "create", "--no-resolve-image", "--init", "--network=pg_default", "--constraint=node.hostname==node1"}
	b.meshctl(ctx, append(create, "--name=haproxy", "--endpoint-mode=dnsrr", patroniImage, "sh", "-c", serveHAProxy)...)
	b.meshctl(ctx, append(create, "--name=load", "--env=PGHOST=db", "--env=PGUSER=postgres", "--env=PGPASSWORD=bench",
		patroniImage, "sleep", "infinity")...)
	b.await(ctx, func() { b.in(ctx, "load", "pgbench --initialize; psql -c 'CREATE TABLE writes (n int)'") })

	pauses, rates := table.New("HAProxy", ourName), table.New("the task's address", "the name")
	for round := 0; round < n.rounds && b.err == nil; round++ {
		b.await(ctx, func() {
			b.in(ctx, "load", `psql -c "SELECT 1 / (count(*) / 2) FROM pg_stat_replication WHERE state = 'streaming'"`)
		})
		primary := b.in(ctx, "pg_db", "uname -n")
		b.compareRates(ctx, rates, primary) // meanwhile, HAProxy marks the former primary as down
		time.Sleep(rand.N(haproxyInterval)) // at any phase of the checks
		b.in(ctx, "load", startWriters)
		// In a switchover instead of a stop, Patroni would keep the replica that commits need asleep for two seconds.
		b.in(ctx, "pg_db", "kill 1")
		theirs, ours := b.number(b.in(ctx, "load", firstWrite, "haproxy")), b.number(b.in(ctx, "load", firstWrite, "db"))
		promoted := b.number(b.in(ctx, "pg_db", promotedAt))
		pauses.Add(promotionRow, "HAProxy", theirs-promoted)
		pauses.Add(promotionRow, ourName, ours-promoted)
	}
	if b.err == nil {
		pauses.Print(os.Stdout, goalOf)
		fmt.Println()
		rates.Print(os.Stdout, goalOf)
	}
	return b.err
}

// compareRates only reads, because waits for the disk would hide the cost of the network.
func (b *primaryBench) compareRates(ctx context.Context, t *table.Table, primary string) {
	hosts, order := []string{primary, "db"}, []int{0, 1}
	for range 6 {
		for _, i := range order {
			_, rate, _ := strings.Cut(b.in(ctx, "load", `pgbench --no-vacuum --select-only --client=4 --time=1 --host="$1"`, hosts[i]), "tps = ")
			t.Add(pgbenchRow, t.Columns[i], b.number(rate))
		}
		slices.Reverse(order)
	}
}

// in runs a script in a task of a service, and returns its output.
func (b *primaryBench) in(ctx context.Context, service, script string, args ...string) string {
	return b.on(ctx, "node1", append([]string{b.beside("meshctl"), "service", "exec", service, "sh", "-ec", script, "sh"}, args...)...)
}

// number returns the number with which a text begins.
func (b *primaryBench) number(text string) (n float64) {
	b.step(func() error { _, err := fmt.Sscan(text, &n); return err })
	return n
}
