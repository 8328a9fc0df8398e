package databases

import (
	"flag"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/long"
)

var (
	stepsFlag = flag.Int("apps.steps", 0, "number of the operator's steps, which need loop devices; 0: three quick ones, which do not")
	onlyFlag  = flag.String("apps.only", "", "regular expression that selects steps, faults, troubles or changes of machines by name")
)

// workers run the databases of the operator, who is connected to the only manager.
var workers = nodes[1:]

// step is something that the operator does to a database or to its node.
type step struct {
	name string
	run  func(*operator, *database)
}

var (
	quickSteps = []step{
		{"scale", (*operator).scale},
		{"rename with meshctl", func(o *operator, db *database) { o.rename(db, o.try) }},
		{"rename with docker", func(o *operator, db *database) { o.rename(db, o.docker) }},
		{"roll back a mount", (*operator).rollBackMount},
		{"remove and deploy", (*operator).redeploy},
		{"prune through meshd", (*operator).pruneThroughMeshd},
		{"drop labels", (*operator).dropLabels},
		{"move", (*operator).move},
	}
	slowSteps = []step{
		{"prune at the engine", (*operator).pruneAtEngine},
		{"roll back the retention", (*operator).rollBackRetention},
		{"empty the volume", (*operator).empty},
		{"reinstall", (*operator).reinstall},
		{"unmount", (*operator).unmount},
		{"fill the disk", (*operator).fillDisk},
		{"cut the power", (*operator).cutPower},
	}
)

// operator is a drill with MariaDB and SQLite.
type operator struct {
	*drill
	rng       *rand.Rand // for choices within the present step
	databases []*database
	disks     string // directory with the images of the workers' disks
}

func TestOperator(t *testing.T) {
	long.Only(t)
	seed := chooseSeed(t)
	t.Logf("to repeat these steps: -run TestOperator -apps.seed=%d -apps.steps=%d -apps.only=%q", seed, *stepsFlag, *onlyFlag)
	o := &operator{drill: &drill{t: t}, databases: []*database{newDatabase("mariadb"), newDatabase("sqlite")}}
	steps, n := slices.Clone(quickSteps), 3
	if *stepsFlag > 0 {
		steps, n = append(steps, slowSteps...), *stepsFlag
		o.prepareDisks()
	}
	only := regexp.MustCompile(*onlyFlag)
	if steps = slices.DeleteFunc(steps, func(s step) bool { return !only.MatchString(s.name) }); len(steps) == 0 {
		t.Fatalf("no step matches %q; slow ones need -apps.steps", only)
	}
	target := t.TempDir() // removed after the lab
	o.start(lab.Options{Managers: 1}, sqlArchive)
	defer o.dumpIfFailed()
	o.install(target)

	rng := rand.New(rand.NewPCG(seed, seed))
	for i := range n {
		if i%len(steps) == 0 {
			rng.Shuffle(len(steps), func(a, b int) { steps[a], steps[b] = steps[b], steps[a] })
			o.removeKeptCopies()
		}
		s, db := steps[i%len(steps)], pick(rng, o.databases)
		o.rng = rand.New(rand.NewPCG(seed, rng.Uint64()))
		t.Logf("%s step %d, %s on %s: %s", time.Now().UTC().Format(time.TimeOnly), i+1, db.stack, db.home, s.name)
		s.run(o, db)
		for _, db := range o.databases {
			o.check(db)
		}
		o.backUp(db)
	}
	for _, db := range o.databases {
		o.restore(db)
		o.check(db)
	}
}

func (o *operator) install(target string) {
	o.meshctl("volume", "target", "set", target)
	for _, db := range o.databases {
		o.deploy(db.stackFile)
	}
	for _, db := range o.databases {
		o.startsEmpty(db)
		o.check(db)
		o.backUp(db)
	}
}

func (o *operator) dumpIfFailed() {
	if !o.t.Failed() {
		return
	}
	o.t.Log(o.try("volume", "ls", "--all-nodes"))
	o.t.Log(o.try("volume", "operations"))
	for _, db := range o.databases {
		o.t.Log(o.try("volume", "backups", db.volume()))
		o.services = append(o.services, service{name: db.service()})
	}
	o.dump()
}

// docker runs the official client against the manager.
func (o *operator) docker(args ...string) (string, error) {
	return docker(o.t.Context(), o.nodes[nodes[0]].Socket, args...)
}
