package store

import (
	"bytes"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
)

// A secret or a config keeps its ID and its name when its data changes. The object has the current version, and each earlier one is a
// Content. Task templates name the versions that they use (pins.go).

// KindContent is the kind of Content.
const KindContent Kind = "content"

// Content is a version of the data of a secret or a config.
type Content struct {
	swarm.Meta
	ObjectID string
	// Number is zero for the data that the object was created with.
	Number     uint64
	Data       []byte
	Templating *swarm.Driver `json:",omitempty"`
}

// Versions is the state of the versions of a secret or a config. It is zero until the data changes.
type Versions struct {
	// Current is the number of the object's own data. It falls if earlier data comes back.
	Current uint64
	// Changes counts the changes of Current.
	Changes uint64
}

// Kind implements Object.
func (*Content) Kind() Kind { return KindContent }

// Key implements Object.
func (o *Content) Key() string       { return contentKey(o.ObjectID, o.Number) }
func (o *Content) meta() *swarm.Meta { return &o.Meta }
func (o *Content) clone() Object     { c := *o; return &c }

func contentKey(id string, number uint64) string { return fmt.Sprintf("%s.%d", id, number) }

// Equal reports whether two versions give a task the same file.
func (o *Content) Equal(other *Content) bool {
	return bytes.Equal(o.Data, other.Data) && (o.Templating == nil) == (other.Templating == nil)
}

// ContentOf returns the current version of a *Secret or a *Config, or nil for anything else.
func ContentOf(o Object) *Content {
	switch o := o.(type) {
	case *Secret:
		return &Content{ObjectID: o.ID, Number: o.Versions.Current, Data: o.Spec.Data, Templating: o.Spec.Templating}
	case *Config:
		return &Content{ObjectID: o.ID, Number: o.Versions.Current, Data: o.Spec.Data, Templating: o.Spec.Templating}
	}
	return nil
}

// Payload returns the secret or the config with an ID, and its versions. It returns zero values if there is none.
func (v *View) Payload(id string) (Object, Versions) {
	if o := v.Secret(id); o != nil {
		return o, o.Versions
	}
	if o := v.Config(id); o != nil {
		return o, o.Versions
	}
	return nil, Versions{}
}

// Content returns the current or an earlier version of a secret or a config, or nil if there is none.
func (v *View) Content(id string, number uint64) *Content {
	if o, versions := v.Payload(id); o == nil || versions.Current == number {
		return ContentOf(o)
	}
	return contentTable.in(v).get(contentKey(id, number))
}

// EarlierContents returns the earlier versions of all secrets and configs.
func (v *View) EarlierContents() []*Content { return contentTable.in(v).all() }

// SecretsChanged returns a raft index that rises when a secret gets other data, or zero if all have their first.
func (v *View) SecretsChanged() (index uint64) {
	for s := range secretTable.in(v).each(secretByChange, changedData) {
		index = max(index, Version(s))
	}
	return index
}

// The only indexes of secrets and of contents, and the only value in the former.
const secretByChange, contentByObject, changedData = 0, 0, "changed"

func changeOf(s *Secret) []string {
	if s.Versions.Changes == 0 {
		return nil
	}
	return one(changedData)
}

// UpdatePayload is Update for a *Secret or a *Config whose data may have changed. It keeps the former data and sets next.Versions. Data
// that equals a stored version gets that version's number, so that tasks which have it can stay.
func (t *Tx) UpdatePayload(next Object) {
	old, versions := t.Payload(next.Key())
	if was, is := ContentOf(old), ContentOf(next); was != nil && !was.Equal(is) {
		versions.Changes++
		versions.Current = versions.Changes
		for _, earlier := range contentTable.in(t.View).by(contentByObject, next.Key()) {
			if earlier.Equal(is) {
				versions.Current = earlier.Number
				t.Remove(earlier)
			}
		}
		defer t.Create(was) // after the update, so that a concurrent change causes ErrSequence
	}
	switch o := next.(type) {
	case *Secret:
		o.Versions = versions
	case *Config:
		o.Versions = versions
	}
	t.Update(next)
}
