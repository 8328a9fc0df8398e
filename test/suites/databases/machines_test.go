package databases

import (
	"cmp"
	"crypto/tls"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/long"
)

var (
	changesFlag  = flag.Int("apps.changes", long.Size(0, 50), "number of random changes of machines in each lab; 0: a few fixed ones")
	skipFlag     = flag.Int("apps.skip", 0, "number of changes of machines to leave out at the start")
	managersFlag = flag.Int("apps.managers", 0, "number of managers among the machines that change; 0: a lab with one, and one with three")
	binFlag      = flag.String("apps.bin", root+"/bin", "directory with meshd, and optionally meshctl, for the machines that change")
)

// spare is the machine on which clones boot.
const spare = "node4"

// machines is a drill with PostgreSQL's primary alone, in which the machines change.
type machines struct {
	*drill
	managers []string
	ids      map[string]string // the node ID that each machine must have
	ca       *tls.Certificate  // nil until a change needs to sign
	undone   []string          // keys that rollbacks of the only copy have taken back

	// These belong to the present change.
	rng      *rand.Rand
	began    time.Time
	reported []report.OpenProblem
	due      map[advice]time.Time // when the operator next follows an advice
}

func TestMachines(t *testing.T) {
	seed, only := chooseSeed(t), *managersFlag
	if *changesFlag == 0 {
		seed, only = cmp.Or(*seedFlag, 1), cmp.Or(only, 1)
	}
	for _, managers := range []int{1, 3} {
		if managers != cmp.Or(only, managers) {
			continue
		}
		t.Run(fmt.Sprint("managers=", managers), func(t *testing.T) {
			t.Parallel()
			t.Logf("to repeat these changes: -run TestMachines -apps.seed=%d -apps.managers=%d -apps.changes=%d -apps.only=%q",
				seed, managers, *changesFlag, *onlyFlag)
			runChanges(t, managers, seed+uint64(managers))
		})
	}
}

// planChanges returns changes in rounds, each with all selected kinds in a random order.
func planChanges(t *testing.T, seed uint64) (all []change) {
	if *changesFlag == 0 {
		return slices.DeleteFunc(slices.Clone(changes), func(c change) bool { return !slices.Contains(quickChanges, c.name) })
	}
	only, rng := regexp.MustCompile(*onlyFlag), rand.New(rand.NewPCG(seed, seed))
	round := slices.DeleteFunc(slices.Clone(changes), func(c change) bool { return !only.MatchString(c.name) })
	if len(round) == 0 {
		t.Fatalf("no change matches %q", only)
	}
	for len(all) < *changesFlag {
		rng.Shuffle(len(round), func(a, b int) { round[a], round[b] = round[b], round[a] })
		all = append(all, round...)
	}
	return all[:*changesFlag]
}

func runChanges(t *testing.T, managers int, seed uint64) {
	planned := planChanges(t, seed)
	m := &machines{drill: &drill{t: t, ledgers: t.TempDir()}, managers: nodes[:managers], ids: map[string]string{}}
	options := lab.Options{Name: fmt.Sprint("machines", managers), Managers: managers, Meshd: filepath.Join(*binFlag, "meshd")}
	m.start(options, "apps/client.tar", "apps/databases.tar")
	m.must(m.lab.AddMachine())
	m.connect()
	defer m.dumpIfFailed()
	defer m.watchServers()()
	m.install()
	for i := *skipFlag; i < len(planned); i++ {
		m.rng, m.began, m.reported, m.due = rand.New(rand.NewPCG(seed, uint64(i))), time.Now(), nil, map[advice]time.Time{}
		m.logf("step %d: %s; the database is on %s", i+1, planned[i].name, m.home())
		planned[i].run(m)
		if lost := m.lostKeys(); len(lost) > 0 {
			t.Fatalf("the database lacks %d acknowledged keys, from %s to %s", len(lost), slices.Min(lost), slices.Max(lost))
		}
	}
	m.logf("%d writes were acknowledged, of which reported rollbacks took back %d", len(m.keys()), len(m.undone))
}

// install starts the database, and on each machine a client with a ledger of its own.
func (m *machines) install() {
	for name := range m.nodes {
		m.must(os.Mkdir(filepath.Join(m.ledgers, name), 0o755))
	}
	for _, name := range nodes {
		m.ids[name] = m.membership(name).NodeID
	}
	m.mustRun(nodes[0], "printf drill | docker secret create postgres-password -")
	m.operate("network", "create", "--driver", "overlay", primary.stack)
	m.deploy(primary.stack, filepath.Join("testdata", "machines.yaml"))
	m.operate("service", "create", "--detach", "--no-resolve-image", "--restart-delay", "1s", "--name", clients.name, "--mode", "global",
		"--secret", "postgres-password", "--mount", "type=bind,target=/ledgers,source="+m.ledgers+"/{{.Node.Hostname}}",
		"--network", primary.stack, "apps/client", "/ledgers", primary.stack)
	m.require("PostgreSQL has the table", m.createTable)
	m.recoversAlone()
}

func (d *drill) logf(format string, args ...any) {
	d.t.Helper()
	d.t.Log(time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// dumpIfFailed logs what an operator would see, and what the nodes have logged during the last change.
func (m *machines) dumpIfFailed() {
	if !m.t.Failed() {
		return
	}
	for _, command := range []string{"problem ls", "node ls", "volume ls --all-nodes", "service ps --no-trunc client " + primary.name} {
		out, err := m.run(nodes[0], "timeout 10 meshctl "+command)
		m.t.Logf("%s (error: %v):\n%s", command, err, out)
	}
	for _, name := range append(slices.Clone(nodes), spare) {
		lines, err := m.lab.Said(name, m.began)
		m.t.Logf("log of %s (error: %v):\n%s", name, err, strings.Join(lines[:min(len(lines), 200)], ""))
	}
}
