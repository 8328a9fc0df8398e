package store

import (
	"context"
	"errors"
	"time"
)

// Action is the kind of a change. The values are stored in the raft log.
type Action string

// Actions of a change.
const (
	Create Action = "create"
	Update Action = "update"
	Remove Action = "remove"
)

// Errors of rejected batches. They are the same on every replica.
var (
	// ErrSequence is returned if something was changed or removed since it was read.
	ErrSequence = errors.New("update out of sequence")
	// ErrExists is returned if there already is an object with this ID.
	ErrExists = errors.New("object exists")
	// ErrNameConflict is returned if another object of the same kind has this name.
	ErrNameConflict = errors.New("name conflicts with an existing object")
	// ErrTooLarge is returned if a batch exceeds the limit for a log entry. It was not
	// proposed.
	ErrTooLarge = errors.New("batch too large")
)

// MaxBatch limits the size of an encoded batch in bytes. Encoded as base64, it must fit into a
// call to another manager, which is limited to 4 MiB. It must be large enough for a service
// with limits.Ports published ports, whose endpoint contains them twice.
const MaxBatch = 5 << 19

// Change is one change of a batch. Update and Remove are rejected unless the stored object has
// the version Base.
type Change struct {
	Action Action
	Kind   Kind
	Key    string
	Base   uint64
	Object Object

	// old is the object that an Update replaces or a Remove removes, if it is known.
	old Object
	// patch replaces Object in an Update that was read from the log.
	patch *patch
	// unknown are the fields of an object from the log with content that this version does not
	// know.
	unknown unknownFields
}

// Batch is a list of changes that are applied together or not at all.
type Batch struct {
	// Time is used for CreatedAt and UpdatedAt, so that they are the same on all replicas.
	Time    time.Time
	Changes []Change
	// Footprint is nil unless the batch is from a transaction.
	Footprint *Footprint
}

// Proposer replicates a batch. It returns the raft index of the batch once the store of this
// node has applied it. If Apply rejects the batch, Propose returns that error. A proposer of a replicated
// store also checks the Footprint, and returns a StaleError.
type Proposer interface {
	Propose(ctx context.Context, b Batch) (index uint64, err error)
}

// Tx collects changes that are based on a view.
type Tx struct {
	*View
	changes []Change
}

// Create adds an object.
func (t *Tx) Create(o Object) {
	t.changes = append(t.changes, Change{Action: Create, Kind: o.Kind(), Key: o.Key(), Object: o})
}

// Update replaces an object. o must be a changed copy of the object that was read, with the
// same Meta, because the change is based on Meta.Version.
func (t *Tx) Update(o Object) {
	t.changes = append(t.changes, Change{Action: Update, Kind: o.Kind(), Key: o.Key(), Base: Version(o), Object: o, old: t.lookup(o.Kind(), o.Key())})
}

// Save creates an object, or replaces the one with its key.
func (t *Tx) Save(o Object) {
	old := t.lookup(o.Kind(), o.Key())
	if old == nil {
		t.Create(o)
		return
	}
	*o.meta() = *old.meta()
	t.Update(o)
}

// Remove removes an object. o must be the object that was read.
func (t *Tx) Remove(o Object) {
	t.changes = append(t.changes, Change{Action: Remove, Kind: o.Kind(), Key: o.Key(), Base: Version(o), old: t.lookup(o.Kind(), o.Key())})
}

// Len returns the number of changes so far.
func (t *Tx) Len() int { return len(t.changes) }
