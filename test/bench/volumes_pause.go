package main

import (
	"context"
	"strconv"
	"time"
)

const (
	postgres = `[ -e "$PGDATA" ] || { initdb --no-locale && echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"; }
exec postgres -c listen_addresses='*' -c jit=off`
	// pgbenchScale makes 2 GB of tables and indexes. The log adds 1 GB.
	pgbenchScale = "--scale=134"
	lightLoad    = "while :; do pgbench --no-vacuum --rate=50 --time=3600; sleep 0.05; done"
	longestGap   = "SELECT extract(epoch FROM max(gap)) FROM (SELECT mtime - lag(mtime) OVER (ORDER BY mtime) AS gap FROM pgbench_history) gaps"
)

// startPostgres starts the service db and its clients. It returns the worker that has its volume, and the other one.
func (b *volumeBench) startPostgres(ctx context.Context, volume, scale string) (from, to string) {
	b.step(func() error { return b.lab.Load(ctx, "build/apps/databases.tar") })
	b.meshctl(ctx, "network", "create", "--driver=overlay", "--attachable", volume)
	b.meshctl(ctx, "service", "create", "--name=db", "--network="+volume, "--user=postgres", "--stop-signal=SIGINT", "--stop-grace-period=1m",
		"--mount=src="+volume+",dst=/var/lib/postgresql", "--env=PGDATA=/var/lib/postgresql/data", "--constraint=node.role==worker",
		"--entrypoint=sh", "apps/databases", "-c", postgres)
	b.on(ctx, "node1", "docker", "run", "--detach", "--name=load", "--network="+volume, "--user=postgres", "--env=PGHOST=db",
		"--entrypoint=sleep", "apps/databases", "infinity")
	b.await(ctx, func() { b.sql(ctx, "SELECT 1") })
	b.on(ctx, "node1", "docker", "exec", "load", "pgbench", "--initialize", "--init-steps=dtGvp", scale)
	b.sql(ctx, "CHECKPOINT")
	b.on(ctx, "node1", "docker", "exec", "--detach", "load", "sh", "-c", lightLoad)
	from, to = workers(0)
	if b.on(ctx, to, "docker", "ps", "--quiet", "--filter=volume="+volume) != "" {
		return to, from
	}
	return from, to
}

func (b *volumeBench) stopPostgres(ctx context.Context) {
	b.on(ctx, "node1", "docker", "rm", "--force", "load")
	b.meshctl(ctx, "service", "rm", "db")
}

// pauses compares the longest time without a transaction during a move of PostgreSQL to that during a restart in place.
func (b *volumeBench) pauses(ctx context.Context) {
	from, to := b.startPostgres(ctx, "db", pgbenchScale)
	defer b.stopPostgres(ctx)
	for round := 0; round < b.rounds && b.err == nil; round++ {
		restart := b.pauseOf(ctx, "service", "update", "--force", "db")
		move := b.pauseOf(ctx, "volume", "move", "db", "--to", to, "--rate=0")
		b.add("pause of PostgreSQL, against a restart, s", restart, move)
		b.removeOld(ctx, from)
		from, to = to, from
	}
}

func (b *volumeBench) sql(ctx context.Context, query string) string {
	return b.on(ctx, "node1", "docker", "exec", "load", "psql", "--no-align", "--tuples-only", "--command", query)
}

// pauseOf returns the longest time between two transactions around a command, in seconds.
func (b *volumeBench) pauseOf(ctx context.Context, command ...string) (pause float64) {
	serving := func() { b.sql(ctx, "SELECT 1/count(*) FROM pgbench_history WHERE mtime > now() - interval '0.1 s'") }
	b.sql(ctx, "TRUNCATE pgbench_history")
	b.await(ctx, serving)
	time.Sleep(settle)
	b.meshctl(ctx, command...)
	b.await(ctx, serving)
	gap := b.sql(ctx, longestGap)
	b.step(func() (err error) { pause, err = strconv.ParseFloat(gap, 64); return err })
	return pause
}
