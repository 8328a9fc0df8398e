package main

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// recovery loses the node of a PostgreSQL of 1 GB that has a backup every minute, and restores it on the other worker.
func (b *volumeBench) recovery(ctx context.Context) {
	home, _ := b.startPostgres(ctx, "lost", "--scale=67")
	defer b.stopPostgres(ctx)
	b.setTarget(ctx)
	backUp := func() { b.meshctl(ctx, "volume", "backup", "lost") }
	backUp()
	quiet := seconds(backUp)
	busy := strings.Repeat("while :; do :; done & ", 4*runtime.NumCPU()) + "wait"
	b.on(ctx, home, "docker", "run", "--detach", "--name=busy", "--network=none", "--entrypoint=sh", "apps/databases", "-c", busy)
	b.add("backup of PostgreSQL beside busy processors, against none, s", quiet, seconds(backUp))
	b.on(ctx, home, "docker", "rm", "--force", "busy")

	b.meshctl(ctx, "service", "update", "--detach", "--label-add=mesh.backup=@every 1m", "db")
	time.Sleep(100 * time.Second)
	died := time.Now().Unix()
	b.step(func() error { return b.lab.Kill(ctx, home) })
	b.await(ctx, func() { b.on(ctx, "node1", "sh", "-c", `"$0" node ls | grep Down`, b.beside("meshctl")) })
	var lost string
	took := seconds(func() {
		b.meshctl(ctx, "volume", "restore", "--yes", "lost")
		query := "SELECT %d - extract(epoch FROM max(mtime)) FROM pgbench_history WHERE mtime < to_timestamp(%[1]d)"
		b.await(ctx, func() { lost = b.sql(ctx, fmt.Sprintf(query, died)) })
	})
	b.step(func() error {
		age, err := strconv.ParseFloat(lost, 64)
		b.table.Add("from the start of a restore until PostgreSQL answers, s", ourName, took)
		b.table.Add("writes that it has lost, s", ourName, age)
		return err
	})
	b.step(func() error { return b.lab.Start(ctx, home) })
}
