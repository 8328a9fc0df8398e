package databases

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	databasesImage  = "apps/databases"
	patroniImage    = "localhost/apps/patroni"
	patroniPassword = "sesame"
)

// stackVariables are the variables of the stack files.
var stackVariables = []string{
	"POSTGRES_IMAGE=" + databasesImage, "REDIS_IMAGE=" + databasesImage, "ETCD_IMAGE=" + databasesImage,
	"PATRONI_IMAGE=" + patroniImage, "POSTGRES_PASSWORD=" + patroniPassword,
}

// stackDirs has the directory of each stack.
var stackDirs = map[string]string{"redis": "testdata/redis", "etcd": root + "/examples/etcd", "postgres": "testdata/postgres"}

// stacks are deployed in this order. Each has a network and a ledger with its name. The scheduler spreads the Redis servers only as
// long as all nodes have the same number of tasks, so they come first.
var stacks = []string{"redis", "etcd", "postgres"}

type service struct {
	stack, name string
	replicas    int
	listKeys    []string // command that prints the keys that a task has locally, or nil if it stores none
}

var (
	psql      = []string{"psql", "--no-align", "--tuples-only", "--command"}
	redisKeys = []string{"redis-cli", "-e", "keys", "*"}

	primary   = service{"postgres", "postgres_primary", 1, append(psql, "SELECT key FROM writes")}
	sentinels = service{"redis", "redis_sentinel", 3, nil}
	// services are those of the stacks. Each of their tasks has a volume.
	services = []service{
		primary,
		{"postgres", "postgres_replica", 1, primary.listKeys},
		{"redis", "redis_redis-1", 1, redisKeys},
		{"redis", "redis_redis-2", 1, redisKeys},
		{"redis", "redis_redis-3", 1, redisKeys},
		sentinels,
		{"etcd", "etcd_member", 3, []string{"etcdctl", "get", "", "--prefix", "--keys-only", "--consistency", "s"}},
	}
	clients = service{name: "client"}
)

func servicesOf(stack string) []service {
	return slices.DeleteFunc(slices.Clone(services), func(s service) bool { return s.stack != stack })
}

// stacks returns the stacks that take part in the drill.
func (d *drill) stacks() []string {
	return slices.DeleteFunc(slices.Clone(stacks), func(stack string) bool {
		return !slices.ContainsFunc(d.services, func(s service) bool { return s.stack == stack })
	})
}

// install deploys the stacks, with further stack files, and starts the clients and an unrelated service.
func (d *drill) install(overrides ...string) {
	password := filepath.Join(d.t.TempDir(), "password")
	d.must(os.WriteFile(password, []byte(rand.Text()), 0o600))
	d.operate("secret", "create", "postgres-password", password)
	create := []string{"service", "create", "--detach", "--no-resolve-image", "--restart-delay", "1s", "--name"}
	createClients := append(create, clients.name, "--mode", "global", "--secret", "postgres-password", "--mount", "type=bind,target=/ledgers,source="+d.ledgers)
	for _, stack := range d.stacks() {
		d.operate("network", "create", "--driver", "overlay", stack)
		d.deploy(stack, overrides...)
		createClients = append(createClients, "--network", stack)
	}
	d.operate(slices.Concat(createClients, []string{"apps/client", "/ledgers"}, d.stacks())...)
	d.operate(append(create, "unrelated", "meshd/sample")...)
	d.eventually("PostgreSQL has the table", d.createTable)
}

func (d *drill) deploy(stack string, overrides ...string) {
	files := append([]string{filepath.Join(stackDirs[stack], "stack.yaml")}, overrides...)
	d.operate("stack", "deploy", "--resolve-image", "never", "--compose-file", strings.Join(files, ","), stack)
}

func (d *drill) createTable(ctx context.Context) error {
	running, err := d.containers(ctx, primary.name)
	if err != nil || len(running) == 0 {
		return errors.Join(errors.New("the primary is not running"), err)
	}
	_, err = running[0].exec(ctx, append(psql, "CREATE TABLE writes (key text PRIMARY KEY)")...)
	return err
}
