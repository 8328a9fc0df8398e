package databases

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
)

// change is something that happens to machines. When run returns, the cluster has recovered.
type change struct {
	name string
	run  func(*machines)
}

var changes = []change{
	{"image store", (*machines).switchImageStore},
	{"second server", (*machines).addServer},
	{"clone", func(m *machines) { m.clone(false) }},
	{"clone and restart", func(m *machines) { m.clone(true) }},
	{"clone boots first", (*machines).cloneFirst},
	{"rollback", func(m *machines) { m.rollBack(false) }},
	{"rollback after a move", func(m *machines) { m.rollBack(true) }},
	{"address of a node", func(m *machines) { m.renumber(m.victim(nodes)); m.recoversAlone() }},
	{"address of the leader", func(m *machines) { m.renumber(m.leader()); m.recoversAlone() }},
	{"all addresses", func(m *machines) { m.renumber(nodes...); m.recoversWithAdvice() }},
	{"interface", (*machines).replaceInterface},
	{"expiry", (*machines).expire},
	{"rejoin", (*machines).rejoin},
}

// quickChanges are those that make test-full makes.
var quickChanges = []string{"second server", "rollback after a move", "address of the leader"}

// victim chooses a machine, and prefers that of the database.
func (m *machines) victim(among []string) string {
	other, home := pick(m.rng, among), m.home()
	if m.rng.IntN(3) == 0 && slices.Contains(among, home) {
		return home
	}
	return other
}

func others(machine string) []string { return missing(nodes, []string{machine}) }

func (m *machines) powerOff(names ...string) {
	m.logf("power cut of %v", names)
	m.each(names, m.lab.Kill)
}

func (m *machines) powerOn(names ...string) { m.each(names, m.lab.Start) }

func (m *machines) each(names []string, do func(context.Context, string) error) {
	var group errgroup.Group
	for _, name := range names {
		group.Go(func() error { return do(m.t.Context(), name) })
	}
	m.must(group.Wait())
}

func (m *machines) restart(machine, daemon string) {
	m.logf("restart of %s on %s", daemon, machine)
	m.restartDaemon(machine, daemon, syscall.SIGTERM)
}

// switchImageStore makes an engine forget its images and its containers, which live on.
func (m *machines) switchImageStore() {
	machine := m.victim(nodes)
	want := !m.usesContainerdStore(machine)
	m.must(m.lab.UseContainerdStore(machine, want))
	m.restart(machine, lab.Engine)
	if m.usesContainerdStore(machine) != want {
		m.t.Fatal("the engine has not changed its image store; this needs Engine 24 or later")
	}
	for _, archive := range m.images { // stands for a pull
		if _, err := m.nodes[machine].engine.ImageInspect(m.t.Context(), strings.TrimSuffix(archive, ".tar")); err != nil {
			_, err = docker(m.t.Context(), m.nodes[machine].Engine, "load", "--input", filepath.Join(root, "build", archive))
			m.must(err)
		}
	}
	m.recoversWithAdvice()
}

// addServer scales the database while only its own node takes tasks. On another node, the task would rightly get a volume of its own.
func (m *machines) addServer() {
	paused := others(m.home())
	for _, name := range paused {
		m.operate("node", "update", "--availability", "pause", m.ids[name])
	}
	m.operate("service", "scale", "--detach", primary.name+"=2")
	m.recoversWithAdvice()
	for _, name := range paused {
		m.operate("node", "update", "--availability", "active", m.ids[name])
	}
}

// clone boots a copy of a machine beside it.
func (m *machines) clone(restart bool) {
	original := m.victim(nodes)
	m.bootFrom(m.takeSnapshot(original), spare)
	m.cloneStandsBy()
	if restart {
		m.restart(pick(m.rng, []string{original, spare, m.leader()}), lab.Meshd)
		m.cloneStandsBy()
	}
	m.discardClone()
}

// cloneFirst boots a copy of a machine while that is off. The copy must not take its place.
func (m *machines) cloneFirst() {
	original := m.victim(nodes)
	s := m.takeSnapshot(original)
	m.powerOff(original)
	m.bootFrom(s, spare)
	m.require("the clone waits for a confirmation", func(context.Context) error {
		if state := m.cloneState(); state != swarm.LocalNodeStateError {
			return fmt.Errorf("the clone says that it is %s", state)
		}
		return nil
	})
	m.powerOn(original)
	m.cloneStandsBy()
	m.discardClone()
}

// discardClone lets the clone give up its identity by advice, and switches it off.
func (m *machines) discardClone() {
	m.require("the clone has given up its identity", func(ctx context.Context) error {
		list, err := m.problems(ctx)
		if m.followAdvice(list, err == nil); m.cloneState() != swarm.LocalNodeStateInactive {
			return errors.New("it has not left")
		}
		return nil
	})
	m.powerOff(spare)
	m.recoversWithAdvice()
}

// cloneState returns the state of the clone, and ends the test if it runs a task.
func (m *machines) cloneState() swarm.LocalNodeState {
	for _, task := range m.instances("postgres", "client") {
		if task.machine == spare {
			m.t.Fatalf("the clone runs a task: %+v", task)
		}
	}
	return m.membership(spare).LocalNodeState
}

// cloneStandsBy waits until the clone is reported, and the cluster works as without it.
func (m *machines) cloneStandsBy() {
	works := m.works()
	m.require("the clone is reported, and the original serves", func(ctx context.Context) error {
		if state := m.cloneState(); state != swarm.LocalNodeStateError {
			return fmt.Errorf("the clone says that it is %s", state)
		}
		list, err := m.problems(ctx)
		if !slices.ContainsFunc(list, func(p report.OpenProblem) bool { return slices.Contains(m.named(p.Cause+" "+p.Advice), spare) }) {
			return errors.Join(err, errors.New("no problem names the clone"))
		}
		return works(ctx)
	})
}

// rollBack returns a machine to a snapshot, after which the database has taken writes.
func (m *machines) rollBack(move bool) {
	machine, safe := m.victim(nodes), m.keys()
	s := m.takeSnapshot(machine)
	if move {
		to := pick(m.rng, others(m.home()))
		m.logf("the database moves to %s", to)
		safe = m.keys() // the source keeps its copy
		m.mustRun(nodes[0], "meshctl volume move "+primary.name+" --to "+m.ids[to])
		m.recoversAlone()
	}
	onlyCopy := m.home() == machine
	if onlyCopy && !move {
		m.age()
	}
	m.powerOff(machine)
	atRisk := missing(m.keys(), safe)
	m.bootFrom(s, machine)
	m.recoversWithAdvice()
	if !onlyCopy {
		return
	}
	lost := m.lostKeys()
	m.undone = append(m.undone, missing(lost, missing(lost, atRisk))...)
	if !slices.ContainsFunc(m.reported, tellsOfLoss) {
		m.t.Fatalf("the rollback has lost %d acknowledged keys, and no problem has said so", len(lost))
	}
}

// age makes the snapshot of the database's machine old enough for meshd to notice a return. The manual promises that after a minute.
// A restart of the database has the same effect at once.
func (m *machines) age() {
	const pause = 70 * time.Second
	if m.rng.IntN(4) == 0 {
		m.logf("%v pass", pause)
		time.Sleep(pause)
		return
	}
	old := m.server().container
	m.replaceTasks(primary.name)
	m.require("the database has restarted", func(context.Context) error {
		if m.server().container == old {
			return errors.New("the old server runs")
		}
		return nil
	})
	m.recoversAlone()
}

func tellsOfLoss(p report.OpenProblem) bool {
	return p.Reason == "volume_outdated" || p.Reason == "volume_missing"
}

// renumber gives machines new addresses, with or without a reboot.
func (m *machines) renumber(names ...string) {
	if m.rng.IntN(2) == 0 {
		m.powerOff(names...)
	}
	for _, name := range names {
		m.readdress(name)
	}
	m.powerOn(names...)
}

func (m *machines) readdress(machine string) {
	n := m.nodes[machine]
	addr := netip.MustParseAddr(n.Address).As4()
	for len(m.named(n.Address)) > 0 {
		addr[3] = byte(10 + m.rng.IntN(180))
		n.Address = netip.AddrFrom4(addr).String()
	}
	m.logf("%s gets the address %s", machine, n.Address)
	m.must(m.lab.Readdress(machine, netip.AddrFrom4(addr)))
	m.nodes[machine] = n
}

func (m *machines) replaceInterface() {
	machine := m.victim(nodes)
	m.powerOff(machine)
	m.must(m.lab.RenameDevice(machine, fmt.Sprint("ens", m.rng.IntN(1000))))
	m.readdress(machine)
	m.powerOn(machine)
	m.recoversWithAdvice()
}

// expire stands for a pause of all machines that is longer than the life of their certificates.
func (m *machines) expire() {
	m.ownCA()
	m.powerOff(nodes...)
	for _, name := range nodes {
		m.backdate(name)
	}
	m.powerOn(nodes...)
	m.recoversWithAdvice()
}

// rejoin lets a machine leave, and join with the same host name and role. Its former node stays in the list.
func (m *machines) rejoin() {
	role, among := swarm.NodeRoleManager, nodes
	if len(m.managers) == 1 {
		role, among = swarm.NodeRoleWorker, workers
	}
	machine := m.victim(among)
	m.logf("%s leaves and joins", machine)
	via := others(machine)[0]
	token := strings.TrimSpace(m.mustRun(via, "docker swarm join-token --quiet "+string(role)))
	m.mustRun(machine, "docker swarm leave --force")
	m.mustRun(machine, "docker swarm join --token "+token+" "+m.nodes[via].Address)
	m.ids[machine] = m.membership(machine).NodeID
	m.recoversWithAdvice()
}
