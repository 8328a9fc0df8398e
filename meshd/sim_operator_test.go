package meshd

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/long"
)

var (
	operatorSeeds = flag.Uint64("operator.seeds", long.Size[uint64](1, 3), "number of simulations with a tired operator")
	operatorSteps = flag.Int("operator.steps", 25, "random steps of the operator in each simulation")
)

// operator makes everyday mistakes with a stack (sim_stack_test.go) on three workers with real files (sim_host_test.go). The checks are in
// sim_ledger_test.go. There are no backups, because restic cannot run in virtual time; test/suites/databases has them.
type operator struct {
	dataCluster
	socket *simSocket
	ledger *ledger
	// file has the name of each program's service in the stack file, and mounted the volumes in it.
	file     map[string]string
	mounted  []string
	deployed []swarm.Service
	// lastSeveral is when a service last had several replicas, by ID.
	lastSeveral map[string]time.Time
	drained     map[*simNode]bool
	// When the cluster last settled, exists said whether a disk had the data of a volume, and lastHome which worker had it last.
	// destroyed is set if the operator has since deleted files without meshd.
	exists    map[string]bool
	lastHome  map[string]int
	destroyed bool
	// lastNode is the node whose engine last had the data. A machine that has joined again is another node.
	lastNode map[string]*simNode
	// afresh has the volumes that may start afresh, until the operator takes away a disk or a volume, which may be the new one.
	afresh map[string]bool
	// separate has the machines on which a task wrote to sharedVolume while no single replica had that.
	separate map[*simHost]bool
}

// TestTiredOperator checks that no mistake makes a task start on other data or beside another writer, or wait without need or in silence.
func TestTiredOperator(t *testing.T) {
	socket := newSimSocket(t)
	for seed := *simSeed; seed < *simSeed+scaled(*operatorSeeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &operator{
					dataCluster: dataCluster{&user{simulation: newSimulation(t, seed, 1, 0)}}, socket: socket, ledger: &ledger{last: map[string]string{}},
					lastSeveral: map[string]time.Time{}, drained: map[*simNode]bool{}, exists: map[string]bool{}, lastHome: map[string]int{},
					lastNode: map[string]*simNode{}, afresh: map[string]bool{dbVolume: true, sharedVolume: true}, separate: map[*simHost]bool{},
				}
				defer o.close()
				o.setUp(seed%2 == 0)
				for range *operatorSteps {
					o.act()
					o.rest()
				}
				o.repair("")
				o.deploy(true)
				o.settle()
			})
		})
	}
}

func (o *operator) setUp(sharers bool) {
	o.setAvailability(o.nodes[0], swarm.NodeAvailabilityDrain)
	for i := range 3 {
		o.nodes = append(o.nodes, o.join(i+1, nil))
	}
	o.file, o.mounted = map[string]string{"db": "db"}, []string{dbVolume}
	if sharers {
		o.file["app"], o.file["cron"], o.file["web"], o.mounted = "app", "cron", "web", stackVolumes
	}
	if o.oneIn(2) {
		o.file["exporter"] = "exporter"
	}
	o.settle()
	o.deploy(false)
	o.settle()
}

// act does something to a volume, its services or its node.
func (o *operator) act() {
	actions := []func(volume string){
		o.scale, o.scale, o.mistypeScale, o.restart, o.dropLabels, o.rollBack, o.rename, o.rename, o.toggleExporter, o.redeploy,
		o.prune, o.pruneInRestartLoop, o.pruneAtZero, o.removeVolume, o.empty, o.release, o.move,
		o.reinstall, o.toggleMount, o.fill, o.drain, o.crash, o.restartManager, o.repair, o.repair, o.repair,
	}
	actions[o.rng.IntN(len(actions))](o.mounted[o.rng.IntN(len(o.mounted))])
}

// rest usually lets the cluster settle. It always does while a volume may start afresh, so that the ledger learns of its data.
func (o *operator) rest() {
	if o.oneIn(4) && !slices.ContainsFunc(o.mounted, func(name string) bool { return o.ledger.token(name) == "" }) {
		o.pause(o.upTo(3 * time.Second))
	} else {
		o.settle()
	}
}

// pause lets time pass, and the tasks write.
func (o *operator) pause(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for _, n := range o.workers() {
		n.host.write()
	}
	o.observe()
	o.checkStarts()
	o.noteSeparate()
}

func (o *operator) workers() []*simNode { return o.nodes[1:] }

func (o *operator) oneIn(n int) bool { return o.rng.IntN(n) == 0 }

func (o *operator) upTo(d time.Duration) time.Duration { return time.Duration(o.rng.Int64N(int64(d))) }

// victim returns the node of a volume, or now and then another.
func (o *operator) victim(name string) *simNode {
	return o.workers()[(o.lastHome[name]+max(0, o.rng.IntN(8)-5))%len(o.workers())]
}

func (o *operator) tell(format string, args ...any) {
	fmt.Fprintln(o.Output(), time.Now().Format("15:04:05.0"), strings.TrimSpace(fmt.Sprintf(format, args...)))
}

func (o *operator) fail(format string, args ...any) {
	o.nodes[0].control().Store().View(func(v *store.View) {
		o.tell("%s", describe(v))
		for _, c := range v.Volumes() {
			o.tell("record %+v", *c)
		}
	})
	for _, n := range o.workers() {
		o.tell("%s (%s, fit: %v) has %q and %q", n.name, n.id, o.fit(n), tokenIn(n.host.root(), dbVolume), tokenIn(n.host.root(), sharedVolume))
	}
	o.Fatalf(format, args...)
}

// join starts a worker with a new ID. It has empty disks if h is nil.
func (o *operator) join(i int, h *simHost) *simNode {
	n := o.node(i, o.rng.Uint64())
	if h == nil {
		h = &simHost{
			simEngine: n.engine, name: n.name, dir: o.memoryDir(), ledger: o.ledger,
			changed: make(chan struct{}, 1), described: make(chan struct{}, 1),
		}
		o.must(os.MkdirAll(filepath.Join(h.root(), "volumes"), 0o700))
		o.must(os.MkdirAll(filepath.Join(h.hidden(), "volumes"), 0o700))
	}
	n.host, n.engine = h, h.simEngine
	n.certify(certs.RoleWorker)
	record := &store.Node{DataAddr: n.addr.Addr()}
	record.ID, record.Spec.Role, record.Spec.Availability = n.id, swarm.NodeRoleWorker, swarm.NodeAvailabilityActive
	record.Status.State = swarm.NodeStateUnknown
	o.change(func(tx *store.Tx) { tx.Create(record) })
	n.start()
	return n
}

func (n *simNode) powerOff() {
	if n.isUp() {
		n.crash()
	}
	n.engine.endAll()
}

// reinstall lets a machine join again under its host name, with or without its disks, before or after its old node is removed.
func (o *operator) reinstall(name string) {
	old, wiped, removesFirst := o.victim(name), !o.oneIn(3), o.oneIn(2)
	o.tell("reinstall %s (wiped: %v, node rm first: %v)", old.name, wiped, removesFirst)
	old.powerOff()
	clear(o.afresh)
	h, i := old.host, slices.Index(o.nodes, old)
	if h.pruneContainers(h.names()...); wiped {
		h, o.destroyed = nil, true
	}
	steps := []func(){
		func() { o.nodes[i] = o.join(i, h) },
		func() { o.expect(http.StatusOK, http.MethodDelete, "/nodes/"+old.id+"?force=1", nil, nil) },
	}
	if removesFirst {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		o.pause(o.upTo(20 * time.Second))
		step()
	}
	o.settle()
}

func (o *operator) toggleMount(name string) { o.toggleMountOf(o.victim(name)) }

func (o *operator) toggleMountOf(n *simNode) {
	reboot := o.oneIn(2)
	if reboot {
		n.powerOff()
		defer n.start()
	} else {
		o.settle() // a disk with open files cannot be unmounted
	}
	o.must(n.host.toggleMount())
	clear(o.afresh)
	o.tell("restart the engine of %s (with its disk: %v, reboot: %v)", n.name, !n.host.unmounted, reboot)
}

// fill makes the containers of a node crash, and its engine refuse new ones. meshd's own writes still succeed.
func (o *operator) fill(name string) {
	n := o.victim(name)
	o.tell("fill the disk of %s", n.name)
	n.host.full.Store(true)
	nudge(n.host.described)
	n.engine.endAll()
}

func (o *operator) drain(name string) {
	n := o.victim(name)
	o.tell("drain %s", n.name)
	o.drained[n] = true
	o.setAvailability(n, swarm.NodeAvailabilityDrain)
}

func (o *operator) crash(name string) {
	if n := o.victim(name); o.oneIn(3) && n.isUp() {
		o.tell("kill meshd on %s", n.name)
		n.crash()
	} else {
		o.tell("cut the power of %s", n.name)
		n.powerOff()
	}
}

func (o *operator) restartManager(string) {
	o.tell("restart the manager")
	o.nodes[0].crash()
	o.nodes[0].start()
	o.eventually("the manager leads", func() bool { return o.nodes[0].control().Barrier(o.ctx()) == nil })
}

// repair brings all nodes back, and gives up the data that they do not have.
func (o *operator) repair(string) {
	o.tell("repair all nodes")
	for _, n := range o.workers() {
		if n.host.unmounted {
			o.toggleMountOf(n)
		}
		n.host.full.Store(false)
		nudge(n.host.described)
		if !n.isUp() {
			n.start()
		}
		o.setAvailability(n, swarm.NodeAvailabilityActive)
		delete(o.drained, n)
	}
	o.settle()
	for _, name := range o.mounted {
		if o.ledger.token(name) != "" && o.holder(name) == nil {
			if o.release(name); o.ledger.token(name) != "" {
				o.fail("no way out: the data of %s is gone, but it cannot be released", name)
			}
		}
	}
}

func (o *operator) release(name string) {
	o.tell("volume release %s", name)
	if o.send(http.MethodPost, "/mesh/volumes/"+name+"/release", nil, nil) {
		o.giveUp(name)
	}
}

// giveUp notes that the operator has asked for a start on other data.
func (o *operator) giveUp(name string) {
	o.ledger.setToken(name, "")
	o.afresh[name], o.exists[name], o.lastNode[name] = true, false, nil
}

func (o *operator) move(name string) {
	to := o.workers()[(o.lastHome[name]+1+o.rng.IntN(2))%len(o.workers())]
	o.tell("volume move %s %s", name, to.name)
	o.send(http.MethodPost, "/mesh/volumes/"+name+"/move", map[string]string{"To": to.id}, nil)
}

// sendTo sends a request to the API of a worker.
func (o *operator) sendTo(n *simNode, method, path string) bool {
	o.socket.host.Store(n.host)
	n.api = api.New(api.Config{Node: n, Features: o.features, Engine: o.socket.path, Custodian: simCustodian{n.agent}, Logger: o.log})
	defer nudge(n.host.changed)
	return o.accepted(n.call(o.ctx(), method, path, nil, nil))
}

// removeVolume asks for a fresh start if it hits the node of the data. Other nodes have only other copies.
func (o *operator) removeVolume(name string) {
	o.settle()
	n := o.victim(name)
	o.tell("container prune and volume rm %s on %s", name, n.name)
	n.host.pruneContainers(name)
	if o.sendTo(n, http.MethodDelete, "/volumes/"+name) && n == o.lastNode[name] {
		o.giveUp(name)
	}
}

func (o *operator) prune(name string) {
	n := o.victim(name)
	n.host.pruneContainers(n.host.names()...)
	if o.oneIn(2) {
		o.tell("prune %s through meshd", n.name)
		o.sendTo(n, http.MethodPost, "/volumes/prune"+filterQuery("all", "true"))
		return
	}
	o.tell("prune %s at the engine's socket: removed %v", n.name, n.host.pruneVolumes())
	o.destroyed = true
	clear(o.afresh)
	nudge(n.host.changed)
}

func (o *operator) pruneInRestartLoop(name string) {
	o.tell("the tasks with %s keep crashing", name)
	for range 1 + o.rng.IntN(12) {
		e := o.home(name).engine
		for _, t := range e.alive() {
			if mountOf(t.Task.Spec).Source == name {
				e.Exit(t.Task.ID, agent.Exit{Code: 1})
			}
		}
		o.pause(o.upTo(2 * time.Second))
	}
	o.prune(name)
}

func (o *operator) pruneAtZero(name string) {
	o.scaleTo(name, 0)
	o.rest()
	o.prune(name)
	o.rest()
	o.scaleTo(name, 1)
}

// empty replaces all files in a volume, which remains the same volume.
func (o *operator) empty(name string) {
	o.settle()
	if n := o.holder(name); n != nil {
		o.tell("empty %s on %s", name, n.name)
		files, _ := filepath.Glob(filepath.Join(dataDir(n.host.root(), name), "*"))
		for _, file := range files {
			o.must(os.RemoveAll(file))
		}
		o.ledger.write(n.host, name)
		o.ledger.setToken(name, tokenIn(n.host.root(), name))
	}
}
