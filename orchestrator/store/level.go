package store

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
)

// Level numbers the versions of meshd by what they support. The capability of a node is the level of its meshd. The level of
// the cluster is the capability that all managers must have, because they would halt at its state otherwise. It never falls.
type Level int

// What each level has added. A release that adds a kind of object, or something that managers need from nodes, adds a level.
const (
	// LevelFirst is that of all versions that report no capability.
	LevelFirst Level = 1
	// LevelKinds adds the report of versions, and the kinds file, block and volume.
	LevelKinds Level = 2
	// LevelMarks adds the marks of volumes. Earlier managers would forget a volume that is missing, and start its task empty.
	// It also adds one-off commands, the list of problems and the channels for messages.
	LevelMarks Level = 3
	// LevelDevices adds the kinds device and gateway, and roots with an RSA key, with which earlier managers cannot sign.
	LevelDevices Level = 4

	// Capability is the level of this release, 0.8.
	Capability Level = 5
	// Floor is the level of the previous release. The leader raises a cluster to it before its loops start, so no code needs to ask for it.
	Floor = Capability - 1
)

// WithVersion returns the description of a node with the version and the capability of this meshd.
//
// They are labels of the engine, because managers of all versions replace those with each description. An earlier manager would
// not update a field that it does not know, so a node that was downgraded would keep its capability.
func WithVersion(d swarm.NodeDescription, version string) swarm.NodeDescription {
	labels := map[string]string{}
	maps.Copy(labels, d.Engine.Labels)
	labels[label.Version], labels[label.Capability] = version, strconv.Itoa(int(Capability))
	d.Engine.Labels = labels
	return d
}

// MeshdVersion returns the version of meshd on the node, or "" if the node reports none.
func (o *Node) MeshdVersion() string { return o.Description.Engine.Labels[label.Version] }

// Capability returns the level of meshd on the node.
func (o *Node) Capability() Level { return capabilityOf(&o.Description) }

// TooOld reports whether the meshd of the node is older than the previous release.
func (o *Node) TooOld() bool {
	return o.Capability() < Floor || o.Capability() == Floor && before07(o.MeshdVersion())
}

func capabilityOf(d *swarm.NodeDescription) Level {
	n, _ := strconv.Atoi(d.Engine.Labels[label.Capability])
	return max(Level(n), LevelFirst)
}

// Plugin returns the entry by which a node lists a feature in its description.
func Plugin(f feature.Feature) swarm.PluginDescription {
	return swarm.PluginDescription{Type: "Mesh", Name: f.Plugin}
}

// Supports reports whether the node with this description has a feature.
func Supports(d *swarm.NodeDescription, f feature.Feature) bool {
	return (f.Level == 0 || capabilityOf(d) >= Level(f.Level)) && (f.Plugin == "" || slices.Contains(d.Engine.Plugins, Plugin(f)))
}

// Supports reports whether the node has a feature. A nil node has none.
func (o *Node) Supports(f feature.Feature) bool { return o != nil && Supports(&o.Description, f) }

// Level returns the level of the cluster.
func (v *View) Level() Level {
	if c := v.Cluster(); c != nil {
		return max(c.Level, LevelFirst)
	}
	return LevelFirst
}

// LevelHolder returns who keeps the level of the cluster from rising, or "" if nobody does.
func (v *View) LevelHolder() string {
	if c := v.Cluster(); c != nil {
		return c.Spec.Labels[label.HoldLevel]
	}
	return ""
}

// Need is what a feature needs. Fields that are zero need nothing.
type Need struct {
	// Level is the lowest level of the cluster.
	Level Level
	// Nodes is what all nodes must support, including those that are down.
	Nodes feature.Feature
}

// Require returns an errdefs.ErrFailedPrecondition if the cluster lacks what a feature needs. The message begins with the
// feature's name, and says what the administrator has to do.
func (v *View) Require(name string, need Need) error {
	if need.Nodes != (feature.Feature{}) {
		if old := namesOf(v.Nodes(), func(n *Node) bool { return !n.Supports(need.Nodes) }); old != "" {
			return refuse("%s needs a newer meshd on all nodes: upgrade %s", name, old)
		}
	}
	if v.Level() < need.Level {
		return refuse("%s needs cluster level %d, and the swarm is at level %d: %s", name, need.Level, v.Level(),
			cmp.Or(v.LevelObstacle(need.Level), "it is about to rise, try again"))
	}
	return nil
}

// LevelObstacle returns what the administrator has to do so that the cluster rises to a level, or "" if nothing is needed.
func (v *View) LevelObstacle(to Level) string {
	if v.Level() >= to {
		return ""
	}
	var steps []string
	managers := v.managers()
	if old := namesOf(managers, func(n *Node) bool { return n.Capability() < to }); old != "" {
		steps = append(steps, "upgrade meshd on "+old)
	}
	// A manager that is away may come back with an earlier version.
	if away := namesOf(managers, func(n *Node) bool { return n.Capability() >= to && n.Status.State != swarm.NodeStateReady }); away != "" {
		steps = append(steps, "bring back or demote "+away)
	}
	if v.LevelHolder() != "" {
		steps = append(steps, `release the held level with "meshctl swarm level --release"`)
	}
	return strings.Join(steps, "; ")
}

// managers returns the nodes that are managers, are being promoted, or were demoted and have not left raft yet.
func (v *View) managers() []*Node {
	return slices.DeleteFunc(v.Nodes(), func(n *Node) bool { return n.Spec.Role != swarm.NodeRoleManager && n.ManagerStatus == nil })
}

// RaiseLevel raises the level of the cluster by one if nothing prevents that, and reports whether it does. members are the IDs
// of the members of raft.
func (t *Tx) RaiseLevel(members []string) bool {
	to := t.Level() + 1
	if t.Cluster() == nil || to > Capability || t.LevelObstacle(to) != "" {
		return false
	}
	managers := t.managers()
	for _, id := range members {
		if !slices.Contains(managers, t.Node(id)) {
			return false // it is about to be removed from raft
		}
	}
	for _, n := range managers {
		t.Update(n) // conflicts with a new description
	}
	next := *t.Cluster()
	next.Level = to
	t.Update(&next)
	return true
}

// AdmitManager returns an errdefs.ErrFailedPrecondition if a node is too old to become a manager. It may update the cluster
// object, so the transaction must not update that otherwise.
func (t *Tx) AdmitManager(n *Node) error {
	if n.Capability() < t.Level() {
		return refuse("node %s cannot become a manager: the swarm is at level %d, and its meshd supports only level %d. Upgrade it first",
			nameOf(n), t.Level(), n.Capability())
	}
	if c := t.Cluster(); c != nil && n.Capability() < Capability {
		t.Update(c) // conflicts with RaiseLevel, which has not seen this manager
	}
	return nil
}

// checkKinds returns an error if a manager of the cluster could halt at one of the changes.
func (t *Tx) checkKinds() error {
	for _, c := range t.changes {
		switch d := declarationOf(c.Kind); {
		case d == nil:
			return errUnknownKind(c.Kind)
		case d.level > LevelFirst && d.level > t.Level():
			return t.Require("storing a "+string(c.Kind), Need{Level: d.level})
		}
	}
	return nil
}

// maxNames limits the nodes that a message names.
const maxNames = 10

// namesOf lists the nodes that match for a message. It returns "" if none does.
func namesOf(nodes []*Node, match func(*Node) bool) string {
	var names []string
	for _, n := range nodes {
		if match(n) {
			names = append(names, nameOf(n))
		}
	}
	slices.Sort(names)
	return phrase.Some(names, maxNames)
}

func nameOf(n *Node) string { return cmp.Or(n.Hostname(), n.ID) }

func refuse(format string, args ...any) error {
	return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(format, args...))
}
