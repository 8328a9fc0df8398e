package apps

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
)

const databasesImage = "apps/databases"

// stacks are the directories in examples. Each stack has a network and a ledger with its name.
var stacks = []string{"postgres", "redis", "etcd"}

type service struct {
	name     string
	replicas int
	ledger   string   // of the keys that each task must have, or empty if it stores none
	listKeys []string // command that prints the keys that a task has locally
}

var (
	psql = []string{"psql", "--no-align", "--tuples-only", "--command"}

	primary   = service{"postgres_primary", 1, "postgres", append(psql, "SELECT key FROM writes")}
	sentinels = service{name: "redis_sentinel", replicas: 3}
	// services are those of the stacks. Each of their tasks has a volume.
	services = []service{
		primary,
		{"postgres_replica", 1, "postgres", primary.listKeys},
		{"redis_server", 3, "redis", []string{"redis-cli", "-e", "keys", "*"}},
		sentinels,
		{"etcd_member", 3, "etcd", []string{"etcdctl", "get", "", "--prefix", "--keys-only", "--consistency", "s"}},
	}
	clients = service{name: "client", replicas: len(nodes)}
)

// install deploys the stacks as their READMEs say, and starts the clients and an unrelated service.
func (d *drill) install() {
	for _, image := range []string{"apps/databases.tar", "apps/client.tar", "sample.tar"} {
		if err := d.lab.Load(d.t.Context(), filepath.Join(root, "build", image)); err != nil {
			d.t.Fatalf("%v; run make build apps-images", err)
		}
	}
	password := filepath.Join(d.t.TempDir(), "password")
	d.must(os.WriteFile(password, []byte(rand.Text()), 0o600))
	d.operate("secret", "create", "postgres-password", password)
	create := []string{"service", "create", "--detach", "--no-resolve-image", "--restart-delay", "1s", "--name"}
	createClients := append(create, clients.name, "--mode", "global", "--secret", "postgres-password", "--mount", "type=bind,target=/ledgers,source="+d.ledgers)
	for _, stack := range stacks {
		d.operate("network", "create", "--driver", "overlay", stack)
		d.deploy(stack)
		createClients = append(createClients, "--network", stack)
	}
	d.operate(append(createClients, "apps/client", "/ledgers")...)
	d.operate(append(create, "unrelated", "meshd/sample")...)
	d.eventually("PostgreSQL has the table", d.createTable)
}

func (d *drill) deploy(stack string) {
	d.operate("stack", "deploy", "--resolve-image", "never", "--compose-file", filepath.Join(root, "examples", stack, "stack.yaml"), stack)
}

func (d *drill) createTable(ctx context.Context) error {
	running, err := d.containers(ctx, primary.name)
	if err != nil || len(running) == 0 {
		return errors.Join(errors.New("the primary is not running"), err)
	}
	_, err = running[0].exec(ctx, append(psql, "CREATE TABLE writes (key text PRIMARY KEY)")...)
	return err
}
