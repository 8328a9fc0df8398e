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
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
)

// Level numbers the releases of meshd. The capability of a node is the level of its release. The level of the cluster is the
// capability that all managers must have, because they would halt at its state otherwise. It never falls.
type Level int

const (
	// Capability is the level of this release, 0.9.
	Capability Level = 6
	// Floor is the level of the previous release. The leader raises a cluster to it before its loops start, so no code asks for it.
	Floor = Capability - 1
	// Oldest is the level of clusters and nodes that state none.
	Oldest Level = 1
)

// PreviousRelease is the release whose level is Floor. It is the oldest one whose nodes are admitted.
const PreviousRelease = "0.8"

// WithVersion returns the description of a node with the version and the capability of this meshd.
//
// They are labels of the engine, because managers replace those with each description, also with one that lacks them.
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
func (o *Node) Capability() Level {
	n, _ := strconv.Atoi(o.Description.Engine.Labels[label.Capability])
	return max(Level(n), Oldest)
}

// TooOld reports whether the meshd of the node is older than the previous release.
func (o *Node) TooOld() bool { return o.Capability() < Floor }

// CheckVersion returns an errdefs.ErrFailedPrecondition if the node is TooOld.
func (o *Node) CheckVersion() error {
	if !o.TooOld() {
		return nil
	}
	return refuse("meshd on node %s is too old (version %s): this cluster needs %s or later. Upgrade it, and reboot the node",
		nameOf(o), cmp.Or(o.MeshdVersion(), "unknown"), PreviousRelease)
}

// Plugin returns the entry by which a node lists a feature in its description.
func Plugin(f capability.Capability) swarm.PluginDescription {
	return swarm.PluginDescription{Type: "Mesh", Name: string(f)}
}

// Supports reports whether the node with this description has a feature.
func Supports(d *swarm.NodeDescription, f capability.Capability) bool {
	return slices.Contains(d.Engine.Plugins, Plugin(f))
}

// Supports reports whether the node has a feature. A nil node has none.
func (o *Node) Supports(f capability.Capability) bool { return o != nil && Supports(&o.Description, f) }

// Level returns the level of the cluster.
func (v *View) Level() Level {
	if c := v.Cluster(); c != nil {
		return max(c.Level, Oldest)
	}
	return Oldest
}

// LevelHolder returns who keeps the level of the cluster from rising, or "" if nobody does.
func (v *View) LevelHolder() string {
	if c := v.Cluster(); c != nil {
		return c.Spec.Labels[label.HoldLevel]
	}
	return ""
}

// Require is the gate for what is new in this release. It returns an errdefs.ErrFailedPrecondition while a node, even one that is down,
// runs the previous release, or the managers may go back to it. The message begins with name, and says what to do.
func (v *View) Require(name string) error {
	if old := namesOf(v.Nodes(), func(n *Node) bool { return n.Capability() < Capability }); old != "" {
		return refuse("%s needs a newer meshd on all nodes: upgrade %s", name, old)
	}
	if v.Level() < Capability {
		return refuse("%s needs cluster level %d, and the swarm is at level %d: %s", name, Capability, v.Level(),
			cmp.Or(v.LevelBlocker(Capability), "it is about to rise, try again"))
	}
	return nil
}

// LevelBlocker returns what the administrator has to do so that the cluster rises to a level, or "" if nothing is needed.
func (v *View) LevelBlocker(to Level) string {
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

// CanRise reports whether nothing keeps the cluster below Capability. members are the IDs of the members of raft.
func (v *View) CanRise(members []string) bool {
	if v.Level() >= Capability || v.LevelBlocker(Capability) != "" {
		return false
	}
	managers := v.managers()
	leaving := func(id string) bool { return !slices.Contains(managers, v.Node(id)) }
	return len(members) > 0 && !slices.ContainsFunc(members, leaving)
}

// AdmitManager returns an errdefs.ErrFailedPrecondition if a node is too old to become a manager, or cannot be called.
func (v *View) AdmitManager(n *Node) error {
	if n.NAT == protocol.NATOutbound {
		return refuse("node %s cannot become a manager: %s", nameOf(n), protocol.ExplainOutbound(n.OwnAddr(), n.Source))
	}
	if n.Capability() < v.Level() {
		return refuse("node %s cannot become a manager: the swarm is at level %d, and its meshd supports only level %d. Upgrade it first",
			nameOf(n), v.Level(), n.Capability())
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
