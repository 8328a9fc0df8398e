package store

// Scope limits what a user of the API reads and writes.
type Scope interface {
	// Sees reports whether an object exists for the user. v has all objects. For a user of all stacks, only the kind may matter.
	Sees(v *View, o Object) bool
	// Check returns an error unless the user may make all changes of a transaction. It may add further ones.
	Check(tx *Tx) error
}

// Within returns the same store for a user. Its views lack the objects that the user does not see, and its transactions are checked. The
// same holds for its drafts. Files, snapshots and the events of watchers are not filtered.
//
// A transaction sees all objects, since it must notice conflicts with them. What a user has named must be looked up in View.Visible.
func (s *Store) Within(scope Scope) *Store { return &Store{s.replica, scope} }

// Whole returns the store without its scope.
func (s *Store) Whole() *Store { return s.Within(nil) }

func (v *View) within(scope Scope) *View {
	if scope == nil {
		return v
	}
	part := *v
	part.scope, part.whole = scope, v
	return &part
}

func (v *View) forTransaction() *View {
	if v.whole == nil {
		return v
	}
	all := *v.whole
	all.visible = v
	return &all
}

// Whole returns the view with all objects.
func (v *View) Whole() *View {
	if v.whole != nil {
		return v.whole
	}
	return v
}

// Visible returns the part of a transaction's view that its user sees. It returns other views as they are.
func (v *View) Visible() *View {
	if v.visible != nil {
		return v.visible
	}
	return v
}

// Sees reports whether the view would have an object, such as that of an event.
func (v *View) Sees(o Object) bool { return v.whole == nil || v.scope.Sees(v.whole, o) }

// SeesStack reports whether the view has the objects of a stack. For "", it reports whether it has those of all.
func (v *View) SeesStack(name string) bool { return v.Sees(&Stack{Name: name}) }

// Changes returns what the transaction would change so far.
func (t *Tx) Changes() []Event {
	events := make([]Event, len(t.changes))
	for i, c := range t.changes {
		events[i] = Event{Action: c.Action, Old: t.lookup(c.Kind, c.Key), New: c.Object}
	}
	return events
}
