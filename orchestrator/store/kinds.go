package store

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"
)

// The kinds of objects, in the order of snapshots. A new kind needs a type that implements Object, and a row here. The log,
// snapshots, copies and Advance take all that they know about kinds from the rows, and a View can only be read through one.
// A manager halts at a kind that it does not know, so code that stores a new one calls View.Require first.
var (
	clusterTable = declare(traits[*Cluster]{edited: []string{"Spec", "JoinTokens"}})
	nodeTable    = declare(traits[*Node]{edited: []string{"Spec"}})
	serviceTable = declare(traits[*Service]{
		name:   func(s *Service) string { return s.Spec.Name },
		edited: []string{"Spec", "PreviousSpec"},
		indexes: []func(*Service) []string{
			byStack:          func(s *Service) []string { return one(s.Stack()) },
			serviceByDerived: derivedOf,
		},
	})
	specTable = declare(traits[*Spec]{indexes: []func(*Spec) []string{
		specByService: func(s *Spec) []string { return one(s.ServiceID) },
		specByOldForm: oldFormOf,
		specByMount:   mountsOf,
	}})
	taskTable = declare(traits[*Task]{indexes: []func(*Task) []string{
		taskByService:   func(t *Task) []string { return one(t.ServiceID) },
		taskByNode:      func(t *Task) []string { return one(t.NodeID) },
		taskByNetwork:   networksOf,
		taskByContainer: containerOf,
	}})
	networkTable = declare(traits[*Network]{
		name:    func(n *Network) string { return n.Spec.Name },
		indexes: []func(*Network) []string{networkByRole: roleOf},
	})
	secretTable = declare(traits[*Secret]{
		name: func(s *Secret) string { return s.Spec.Name },
	})
	configTable = declare(traits[*Config]{name: func(c *Config) string { return c.Spec.Name }})
	imageTable  = declare(traits[*Image]{})
	fileTable   = declare(traits[*file]{})
	blockTable  = declare(traits[*block]{indexes: []func(*block) []string{
		blockByEnd: func(b *block) []string { return one(day(b.Until)) },
	}})
	deployTable = declare(traits[*Deploy]{name: (*Deploy).name, indexes: []func(*Deploy) []string{
		byStack: func(d *Deploy) []string { return one(d.Stack) },
	}})
	revisionTable = declare(traits[*Revision]{indexes: []func(*Revision) []string{
		byStack: func(r *Revision) []string { return one(r.Spec.Labels[StackLabel]) },
	}})
	contentTable = declare(traits[*Content]{indexes: []func(*Content) []string{
		contentByObject: func(c *Content) []string { return one(c.ObjectID) },
	}})
	volumeTable = declare(traits[*Volume]{indexes: []func(*Volume) []string{
		volumeByName:  func(v *Volume) []string { return one(v.Name) },
		volumeByNode:  func(v *Volume) []string { return one(v.NodeID) },
		volumeByOwner: func(v *Volume) []string { return v.Services },
	}})
	volumeOpTable = declare(traits[*VolumeOp]{indexes: []func(*VolumeOp) []string{
		volumeByName: func(o *VolumeOp) []string { return o.Volumes },
	}})
	repositoryTable = declare(traits[*Repository]{indexes: []func(*Repository) []string{
		volumeByName: func(r *Repository) []string { return one(r.Volume) },
	}})
	addressTable       = declare(traits[*Address]{})
	addressReportTable = declare(traits[*AddressReport]{})
	problemTable       = declare(traits[*Problem]{})
	silenceTable       = declare(traits[*Silence]{})
	conditionsTable    = declare(traits[*Conditions]{})
	channelTable       = declare(traits[*Channel]{name: func(c *Channel) string { return c.Name }})
	volumeOwnersTable  = declare(traits[*VolumeOwners]{})
	originTable        = declare(traits[*Origin]{})
	credentialTable    = declare(traits[*Credential]{})
	stackTable         = declare(traits[*Stack]{})
	trustTable         = declare(traits[*Trust]{name: func(t *Trust) string { return t.Name }})
	loginTable         = declare(traits[*Login]{})
	gatewayTable       = declare(traits[*Gateway]{})
	deviceTable        = declare(traits[*Device]{name: func(d *Device) string { return d.Name }})
)

// Indexes of volumes. Their operations and repositories have the first one.
const volumeByName, volumeByNode, volumeByOwner = 0, 1, 2

// Indexes of tasks.
const (
	taskByService = iota
	taskByNode
	taskByNetwork
	taskByContainer
)

// Indexes of specs.
const (
	specByService = iota
	specByOldForm
	specByMount
)

// serviceByDerived has the values of every ServiceIndex.
const serviceByDerived = byStack + 1

// The only indexes of networks and of blocks.
const networkByRole, blockByEnd = 0, 0

// ingressRole is the only value in the index of networks.
const ingressRole = "ingress"

// one returns the values of an object in an index that has at most one. The empty string is not indexed.
func one(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

func networksOf(t *Task) []string {
	var ids []string
	for _, a := range t.NetworksAttachments {
		ids = append(ids, a.Network.ID)
	}
	return ids
}

func containerOf(t *Task) []string {
	if c := t.Status.ContainerStatus; c != nil && (t.Status.State == swarm.TaskStateStarting || t.Status.State == swarm.TaskStateRunning) {
		return one(shortID(c.ContainerID))
	}
	return nil
}

func roleOf(n *Network) []string {
	if n.Spec.Ingress {
		return one(ingressRole)
	}
	return nil
}

// traits are the optional properties of a kind.
type traits[T Object] struct {
	// name returns the name that must be unique within the kind.
	name func(T) string
	// indexes return the values under which an object is found.
	indexes []func(T) []string
	// edited lists the fields that API clients change, if the control loops write to the objects, too (edits.go).
	edited []string
}

// declaration is a row of the table of kinds.
type declaration struct {
	kind Kind
	// slot is the position in declarations and in View.tables.
	slot      int
	edited    []string
	newObject func() Object
	newTable  func() anyTable
}

// declarations contains the rows. It does not change after the package was initialized.
var declarations []*declaration

// declare adds a row to the table of kinds.
func declare[S any, T interface {
	*S
	Object
}](t traits[T]) tableRef[T] {
	d := &declaration{
		kind: T(nil).Kind(), slot: len(declarations), edited: t.edited,
		newObject: func() Object { return T(new(S)) },
		newTable:  func() anyTable { return newTable(t.name, t.indexes...) },
	}
	if declarationOf(d.kind) != nil {
		panic("store: two types have the kind " + d.kind)
	}
	declarations = append(declarations, d)
	return tableRef[T]{d.slot}
}

// tableRef finds the table of a kind in a view.
type tableRef[T Object] struct{ slot int }

func (r tableRef[T]) in(v *View) visibleRows[T] {
	return visibleRows[T]{v.tables[r.slot].(*table[T]), v}
}

// declarationOf returns the row of a kind, or nil if there is none.
func declarationOf(k Kind) *declaration {
	for _, d := range declarations {
		if d.kind == k {
			return d
		}
	}
	return nil
}

// newObject returns an empty object of a kind.
func newObject(k Kind) (Object, error) {
	d := declarationOf(k)
	if d == nil {
		return nil, errUnknownKind(k)
	}
	return d.newObject(), nil
}

func errUnknownKind(k Kind) error { return fmt.Errorf("store: unknown kind of object %q", k) }

// tableOf returns the table of a declared kind.
func (v *View) tableOf(k Kind) anyTable { return v.tables[declarationOf(k).slot] }

// lookup returns an object, or nil if there is none.
func (v *View) lookup(k Kind, key string) Object {
	if d := declarationOf(k); d != nil {
		v.reads.add(k, byKey, key)
		return v.tables[d.slot].object(key)
	}
	return nil
}

func (v *View) put(o Object) { v.tableOf(o.Kind()).putObject(o) }

// objects returns all objects, sorted by the rows of their kinds and by key.
func (v *View) objects() []Object {
	var out []Object
	for _, t := range v.tables {
		out = t.appendTo(out)
	}
	return out
}
