package databases

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/test/support/long"
)

var failoversFlag = flag.Int("apps.failovers", 0, "number of faults of TestPrimary; 0: 50 for PostgreSQL and 14 for Redis")

// elective is an example whose service db has the label mesh.primary.
type elective struct {
	*drill
	db, voters     service
	image, archive string
	faults         int
	write          string // script that succeeds if the database acknowledges $key
	redundant      string // script that succeeds in the primary if the database can lose any node
	// sever stops all replication, and mend lets it continue. Both run in the primary.
	sever, mend string
	readme      manual
}

func TestPrimaryOfPostgres(t *testing.T) {
	elective{
		db: service{"postgres", "postgres_db", 3, primary.listKeys}, voters: service{name: "postgres_etcd"},
		image: patroniImage, archive: "apps/patroni.tar", faults: 50,
		write: `PGPASSWORD=` + patroniPassword + ` timeout 5 psql -q -h db -U postgres -c "SET client_min_messages = warning;
			CREATE TABLE IF NOT EXISTS writes (key text); INSERT INTO writes VALUES ('$key')"`,
		redundant: `[ "$(psql -Atc "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")" = 2 ]
			etcdctl --endpoints etcd-1:2379 endpoint health --cluster
			case $(etcdctl --endpoints etcd-1:2379 get /service/db/sync) in *'"sync_standby":"db-'*) ;; *) false ;; esac`,
		sever: `psql -c "SET synchronous_commit = local" -c "ALTER ROLE replicator NOLOGIN" \
			-c "SELECT pg_terminate_backend(pid) FROM pg_stat_replication"`,
		mend: `psql -c "SET synchronous_commit = local" -c "ALTER ROLE replicator LOGIN"`,
		readme: manual{
			printed: "patroni", restoring: "Restore a table",
			fill: `psql -c "CREATE TABLE products (id serial PRIMARY KEY, name text); INSERT INTO products (name) VALUES ('$1')"`,
			drop: `psql -c "DROP TABLE IF EXISTS products"`, read: `psql -Atc "SELECT name FROM products"`,
		},
	}.run(t)
}

func TestPrimaryOfRedis(t *testing.T) {
	elective{
		db: service{"redis", "redis_db", 3, redisKeys}, voters: sentinels,
		image: databasesImage, archive: "apps/databases.tar", faults: 14,
		// One replica is enough while only one node fails, because the Sentinels promote the replica that is furthest ahead.
		write: `case $(printf 'SET %s 1\nWAIT 1 1000\n' $key | timeout 5 redis-cli -h db) in OK?[12]) ;; *) false ;; esac`,
		redundant: `case $(redis-cli info replication) in *state=online*state=online*) ;; *) false ;; esac
			for slot in 1 2 3; do
				case $(redis-cli -h sentinel-$slot -p 26379 info sentinel) in
				*tilt:0*status=ok,address=$(uname -n):6379,slaves=2,sentinels=3*) ;; *) false ;; esac
				case $(printf 'sentinel %s main\n' replicas sentinels | redis-cli -h sentinel-$slot -p 26379) in *s_down*) false ;; esac
			done`,
		sever: "redis-cli acl setuser default -psync -sync; redis-cli client kill type replica",
		mend:  "redis-cli acl setuser default +@all",
		readme: manual{
			printed: "kv", restoring: "Restore keys",
			fill: `redis-cli -e set 'products:tea "pot' "$1"`, drop: `redis-cli -e del 'products:tea "pot'`,
			read: `redis-cli -e get 'products:tea "pot'`,
		},
	}.run(t)
}

func (d elective) run(t *testing.T) {
	long.Only(t)
	seed := chooseSeed(t)
	if *failoversFlag > 0 {
		d.faults = *failoversFlag
	}
	t.Logf("to repeat these faults: -run %s -apps.seed=%d -apps.failovers=%d", t.Name(), seed, d.faults)
	d.drill = &drill{t: t, services: []service{d.db, d.voters}, ledgers: t.TempDir()}
	d.start(lab.Options{Name: d.db.stack}, d.archive)
	defer func() {
		if t.Failed() {
			d.dump()
		}
	}()
	d.readme.drill, d.readme.stack, d.readme.db = d.drill, d.db.stack, d.db.name
	d.meshctl("volume", "target", "set", t.TempDir())
	d.deployExample()
	d.meshctl("service", "create", "--detach", "--no-resolve-image", "--name", clients.name, "--mode=global", "--init", "--restart-delay=1s",
		"--network", d.db.stack+"_default", "--mount", "type=bind,target=/ledgers,source="+d.ledgers,
		"--env=NODE={{.Node.Hostname}}", "--entrypoint=sh", d.image, "-c",
		`while sleep 0.2; do key=$NODE-$(date +%s%N); `+d.write+` && echo $key >>/ledgers/$NODE; done`)
	d.verify()

	rng := rand.New(rand.NewPCG(seed, seed))
	round := []struct {
		name   string
		fault  func(node string)
		victim func() string
	}{
		{"power cut of the primary and the leader", d.cutPower(d.awaitOthers), d.leadingPrimary},
		{"partition of the primary and the leader", d.cutOff(d.awaitOthers), d.leadingPrimary},
		{"power cut of the primary", d.cutPower(d.awaitOthers), d.primaryNode},
		{"power cut", d.cutPower(d.awaitOthers), func() string { return pick(rng, nodes) }},
		{"partition", d.cutOff(d.awaitOthers), func() string { return pick(rng, nodes) }},
		{"short power cut of the primary", d.cutPower(func(string) { time.Sleep(seconds(rng, 1, 12)) }), d.primaryNode},
		{"short partition of the primary", d.cutOff(func(string) { time.Sleep(seconds(rng, 2, 25)) }), d.primaryNode},
		{"drain of the primary", d.drain, d.primaryNode},
		{"update", d.update, func() string { return d.db.name }},
		{"update", d.update, func() string { return pick(rng, d.services).name }},
		{"restore", d.readme.restore, func() string { return fmt.Sprint("teapot ", rng.Uint32()) }},
		{"switchover", d.switchOver, d.primaryNode},
		{"dead server", d.replace, func() string { return pick(rng, nodes[1:]) }}, // the commands go to the first
		{"broken replication", d.breakReplication, d.primaryNode},
	}
	for i := range d.faults {
		if i%len(round) == 0 {
			rng.Shuffle(len(round), func(a, b int) { round[a], round[b] = round[b], round[a] })
		}
		f := round[i%len(round)]
		if !regexp.MustCompile(*onlyFlag).MatchString(f.name) {
			continue
		}
		victim := f.victim()
		d.logf("fault %d: %s: %s", i+1, f.name, victim)
		f.fault(victim)
		d.verify()
	}

	d.logf("cold start")
	d.operate("service", "rm", d.db.name, d.voters.name)
	d.deployExample()
	d.verify()
}

func (d elective) deployExample() {
	file := filepath.Join(root, "examples", d.db.stack, "stack.yaml")
	d.meshctl("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", file, d.db.stack)
}

// verify waits until the database has recovered, and checks the data.
func (d elective) verify() {
	d.require("all nodes are ready", d.nodesReady)
	d.require("all services run", d.converged)
	d.awaitClients(nodes)
	d.require("the database can lose a node", func(context.Context) error {
		_, err := d.try("service", "exec", d.db.name, "sh", "-exc", d.redundant)
		return err
	})
	keys := d.written(nodes...)
	d.require("each member has all acknowledged keys", d.keysPresent(map[string][]string{d.db.stack: keys}))
	d.logf("all members have %d acknowledged keys; the primary is on %s", len(keys), d.primaryNode())
}

// written returns the keys that the database has acknowledged to the clients on the given nodes.
func (d elective) written(on ...string) (keys []string) {
	for _, node := range on {
		keys = append(keys, d.readLedger(filepath.Join(d.ledgers, node))...)
	}
	return keys
}

// awaitClients waits for two writes from each of the nodes, because the first may have begun earlier.
func (d elective) awaitClients(on []string) {
	before := map[string]int{}
	for _, node := range on {
		before[node] = len(d.written(node))
	}
	d.require("the clients write", func(context.Context) error {
		for _, node := range on {
			if len(d.written(node)) < before[node]+2 {
				return fmt.Errorf("no write from %s", node)
			}
		}
		return nil
	})
}

func (d elective) awaitOthers(victim string) {
	began := time.Now()
	d.awaitClients(slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == victim }))
	d.logf("the other nodes write after %.0fs", time.Since(began).Seconds())
}

func (d elective) primaryNode() (name string) {
	api := d.nodes[nodes[0]].meshd
	d.require("one task is the primary", func(ctx context.Context) error {
		list, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", d.db.name)})
		if err != nil {
			return err
		}
		tasks := slices.DeleteFunc(list.Items, func(t swarm.Task) bool { return t.Labels["mesh.role"] != "primary" })
		if len(tasks) != 1 {
			return fmt.Errorf("%d tasks have that role", len(tasks))
		}
		n, err := api.NodeInspect(ctx, tasks[0].NodeID, client.NodeInspectOptions{})
		name = n.Node.Description.Hostname
		return err
	})
	return name
}

// leadingPrimary causes elections until the node of the primary leads the managers, and returns that node.
func (d elective) leadingPrimary() string {
	for range 30 {
		leader := d.leader()
		if leader == d.primaryNode() {
			return leader
		}
		d.restartDaemon(leader, lab.Meshd, syscall.SIGKILL) // a leader that stops in order may always choose the same successor
		d.require("all nodes are ready", d.nodesReady)
	}
	d.t.Fatal("the node of the primary has won no election")
	return ""
}

func (d elective) cutPower(wait func(string)) func(string) {
	return func(node string) {
		d.must(d.lab.Kill(d.t.Context(), node))
		wait(node)
		d.must(d.lab.Start(d.t.Context(), node))
	}
}

func (d elective) cutOff(wait func(string)) func(string) {
	return func(node string) {
		d.must(d.lab.Partition(node))
		wait(node)
		d.must(d.lab.Heal())
	}
}

// drain must succeed, since a majority is left. It also checks that a second drain or a single replica would be announced as harmful.
func (d elective) drain(node string) {
	if said := d.meshctl("node", "drain", "--wait", node); !strings.Contains(said, "service "+d.db.name+" keeps 2 of its 3 members") {
		d.t.Errorf("the drain has not said how many members remain:\n%s", said)
	}
	second := others(node)[0]
	for _, change := range []url.Values{{"drain": {second}}, {"service": {d.db.name}, "replicas": {"1"}}} {
		left, err := volumesapi.ListMembers.Query(change).Do(d.t.Context(), meshapi.Through(d.lab.MeshdHTTP(nodes[0]).Transport))
		d.must(err)
		if !slices.ContainsFunc(left, func(m volumesapi.Members) bool { return m.Service == d.db.name && m.Left <= 1 && !m.Majority }) {
			d.t.Errorf("%s leaves %+v, want no majority", change, left)
		}
	}
	d.require("the member stops", func(ctx context.Context) error {
		running, err := d.containers(ctx, d.db.name)
		if slices.ContainsFunc(running, func(c container) bool { return c.node.Name == node }) {
			return fmt.Errorf("it runs on %s", node)
		}
		return err
	})
	d.awaitOthers(node)
	d.operate("node", "update", "--availability", "active", node)
}

func (d elective) update(service string) {
	d.meshctl("service", "update", "--quiet", "--no-resolve-image", "--force", service)
}

func (d elective) switchOver(from string) {
	d.readme.follow(d.readme.recipe("Switch over"))
	d.require("another member is the primary", func(context.Context) error {
		if d.primaryNode() == from {
			return errors.New("it is still on " + from)
		}
		return nil
	})
}

// replace checks that the return of an empty member causes no election.
func (d elective) replace(machine string) {
	primary := ""
	d.readme.replace(machine, func(string) {
		d.awaitOthers(machine)
		primary = d.primaryNode()
	})
	d.verify()
	if now := d.primaryNode(); now != primary {
		d.t.Errorf("the primary has moved from %s to %s while the new member joined", primary, now)
	}
}

// breakReplication waits for a problem, and checks that the primary has stayed.
func (d elective) breakReplication(primary string) {
	began := time.Now()
	d.meshctl("service", "exec", d.db.name, "sh", "-ec", d.sever)
	d.require("a problem names the database", func(ctx context.Context) error {
		list, err := d.problemsAt(ctx, nodes[0])
		for _, p := range list {
			if p.Subject.Name == d.db.name && strings.Contains(p.Output, "does not replicate") {
				d.logf("after %.0fs: %s: %s", time.Since(began).Seconds(), p.Reason, p.Cause)
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the problems are %+v", list))
	})
	if now := d.primaryNode(); now != primary {
		d.t.Errorf("the primary has moved from %s to %s", primary, now)
	}
	d.meshctl("service", "exec", d.db.name, "sh", "-ec", d.mend)
}
