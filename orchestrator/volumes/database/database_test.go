package database

import (
	"strings"
	"testing"
)

func TestServer(t *testing.T) {
	postgres := Container{Entrypoint: []string{"docker-entrypoint.sh"}, Env: []string{"PG_MAJOR=17", "PGDATA=/pg/data"}}
	redis := Container{Entrypoint: postgres.Entrypoint, Env: []string{"REDIS_VERSION=8"}, WorkingDir: "/data"}
	for _, c := range []struct {
		image     Container
		cmd, want string
	}{
		{postgres, "postgres", "PostgreSQL/pg/data"},
		{postgres, "-c max_connections=200", "PostgreSQL/pg/data"},
		{postgres, "/usr/bin/postgres -D /other/", "PostgreSQL/other"},
		{postgres, `bash -ec chown postgres /pg && exec gosu postgres postgres -D "${PGDATA}"`, "PostgreSQL/pg/data"},
		{postgres, "sh -c postgres -D /pg/$HOSTNAME", "PostgreSQL"},
		{postgres, "postgres --version", ""},
		{postgres, "psql -h db -U postgres postgres", ""},
		{postgres, "gosu postgres pg_dump postgres", ""},
		{postgres, "sh -c while sleep 1h; do tar -c /pg/postgres; done", ""},
		{Container{Entrypoint: []string{"psql"}, Env: postgres.Env}, "-U postgres", ""},
		{Container{Entrypoint: []string{"pg_dump"}, Env: postgres.Env}, "postgres", ""},
		{Container{Entrypoint: []string{"sh", "-c"}, Env: postgres.Env}, "postgres", "PostgreSQL/pg/data"},
		{redis, "redis-server --appendonly yes", "Redis/data"},
		{redis, "/etc/redis.conf", "Redis/data"},
		{redis, "--dir 2", "Redis/data/2"},
		{redis, "redis-cli -h redis-server", ""},
		{Container{}, "", ""},
	} {
		c.image.Cmd = strings.Fields(c.cmd)
		if got := c.image.Server(); got.Name+got.Dir != c.want {
			t.Errorf("%s %s: got %+v, want %q", c.image.Entrypoint, c.cmd, got, c.want)
		}
	}
}

func TestLocate(t *testing.T) {
	m := Mounts{"/pg": "nas:/export", "/pg/own": ""}
	for dir, want := range map[string]string{"/pg": "nas:/export", "/pg/17": "nas:/export/17", "/pg/own/17": "", "/pg2": "", "": ""} {
		if got := m.Locate(dir); got != want {
			t.Errorf("%q is at %q, want %q", dir, got, want)
		}
	}
}
