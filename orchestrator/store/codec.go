package store

import (
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Batches are encoded in CBOR (RFC 8949), and objects as maps of their fields. Fields of later versions
// are kept although they are not understood (unknown.go). Updates contain only the changed fields.

var (
	encoding = must(cbor.EncOptions{Time: cbor.TimeRFC3339Nano, TextMarshaler: cbor.TextMarshalerTextString}.EncMode())
	decoding = must(cbor.DecOptions{TextUnmarshaler: cbor.TextUnmarshalerTextString, MaxArrayElements: 1 << 20, MaxMapPairs: 1 << 20}.DecMode())
)

// must panics if the encoding options, which are constant, are invalid.
func must[T any](mode T, err error) T {
	if err != nil {
		panic(err)
	}
	return mode
}

// actionPatch is an Update whose body is a patch.
const actionPatch Action = "patch"

// actionLevel is not a change. It marks a batch that raises the level of the cluster to its Base, so that earlier versions
// halt at once, and not at some later object. Releases of the level Oldest print its Kind as an unknown one.
const actionLevel Action = "level"

func tooOld(l Level) string {
	return fmt.Sprintf("the swarm is at level %d, which this version does not support: upgrade meshd", l)
}

// raisedLevel returns the level to which the change raises the cluster, or zero if it does not.
func (c Change) raisedLevel() Level {
	next, is := c.Object.(*Cluster)
	if old, was := c.old.(*Cluster); !is || next.Level <= Oldest || was && old.Level == next.Level {
		return 0
	}
	return next.Level
}

type wireBatch struct {
	_       struct{} `cbor:",toarray"`
	Time    time.Time
	Changes []wireChange
}

type wireChange struct {
	_      struct{} `cbor:",toarray"`
	Action Action
	Kind   Kind
	Key    string
	Base   uint64
	Body   cbor.RawMessage
}

// Encode encodes the batch for the raft log.
func (b Batch) Encode() ([]byte, error) {
	w := wireBatch{Time: b.Time, Changes: make([]wireChange, len(b.Changes))}
	for i, c := range b.Changes {
		body, action, err := c.encode()
		if err != nil {
			return nil, fmt.Errorf("store: encode %s %s: %w", c.Kind, c.Key, err)
		}
		w.Changes[i] = wireChange{Action: action, Kind: c.Kind, Key: c.Key, Base: c.Base, Body: body}
		if l := c.raisedLevel(); l != 0 {
			w.Changes = append(w.Changes, wireChange{Action: actionLevel, Kind: Kind(tooOld(l)), Base: uint64(l)})
		}
	}
	return encoding.Marshal(w)
}

func (c Change) encode() (body []byte, as Action, err error) {
	switch {
	case c.Object == nil:
		body, err = encoding.Marshal(nil)
	case c.Action == Update && c.old != nil && Version(c.old) == c.Base:
		as = actionPatch
		body, err = diff(c.old, c.Object).encode()
		return body, as, err
	default:
		body, err = encoding.Marshal(c.Object)
	}
	return body, c.Action, err
}

// DecodeBatch decodes the result of Encode, from this version or an earlier one.
func DecodeBatch(data []byte) (Batch, error) {
	var w wireBatch
	if err := decoding.Unmarshal(data, &w); err != nil {
		return Batch{}, fmt.Errorf("store: decode batch: %w", err)
	}
	b := Batch{Time: w.Time, Changes: make([]Change, 0, len(w.Changes))}
	for _, c := range w.Changes {
		if c.Action == actionLevel {
			if c.Base > uint64(Capability) {
				return Batch{}, fmt.Errorf("store: %s", tooOld(Level(c.Base)))
			}
			continue
		}
		change, err := c.decode()
		if err != nil {
			return Batch{}, err
		}
		b.Changes = append(b.Changes, change)
	}
	return b, nil
}

func (c wireChange) decode() (Change, error) {
	out := Change{Action: c.Action, Kind: c.Kind, Key: c.Key, Base: c.Base}
	var err error
	switch c.Action {
	case Remove:
		return out, nil
	case actionPatch:
		out.Action = Update
		out.patch, err = decodePatch(c.Kind, c.Body)
		return out, err
	case Create, Update, actionLevel:
	}
	if out.Object, err = newObject(c.Kind); err != nil {
		return out, err
	}
	if out.unknown, err = decodeObjectBody(out.Object, unknownField{CBOR: c.Body}); err != nil {
		return out, fmt.Errorf("store: decode %s: %w", c.Kind, err)
	}
	if out.Object.Key() != c.Key {
		return out, fmt.Errorf("store: decode batch: %s %s has the body of %s", c.Kind, c.Key, out.Object.Key())
	}
	return out, nil
}
