package consensus

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/meshd/meshd/orchestrator/store"
)

// proposalID identifies a proposal that is sent more than once.
type proposalID [16]byte

// entryFormat is the first byte of every log entry.
const entryFormat = 1

func newProposalID() (id proposalID, err error) {
	_, err = rand.Read(id[:])
	return id, err
}

func encodeEntry(id proposalID, batch []byte) []byte {
	out := make([]byte, 0, 1+len(id)+len(batch))
	out = append(out, entryFormat)
	out = append(out, id[:]...)
	return append(out, batch...)
}

// decodeEntry returns an error for every entry that would halt the replicas.
func decodeEntry(data []byte) (id proposalID, b store.Batch, err error) {
	if len(data) < 1+len(id) || data[0] != entryFormat {
		return id, b, errors.New("unknown log entry format, written by another version")
	}
	copy(id[:], data[1:])
	b, err = store.DecodeBatch(data[1+len(id):])
	return id, b, err
}

// outcome is the result of a proposal. It is the same on every replica.
type outcome struct {
	Index uint64
	// Code is empty if the batch was applied. Otherwise it names the reason.
	Code string `json:",omitempty"`
	Text string `json:",omitempty"`
}

const (
	codeOther = "refused"
	// codeStale is never in the log. The leader has not appended the batch; see sequencer.
	codeStale = "stale"
)

// sentinels maps codes in the log to errors of the store. The codes must not change.
func sentinels() map[string]error {
	return map[string]error{
		"sequence":      store.ErrSequence,
		"exists":        store.ErrExists,
		"name-conflict": store.ErrNameConflict,
	}
}

func newOutcome(index uint64, err error) outcome {
	o := outcome{Index: index}
	if err == nil {
		return o
	}
	o.Code, o.Text = codeOther, err.Error()
	for code, s := range sentinels() {
		if errors.Is(err, s) {
			o.Code = code
		}
	}
	return o
}

// result returns the outcome as the results of Propose.
func (o outcome) result() (uint64, error) {
	if o.Code == "" {
		return o.Index, nil
	}
	return o.Index, &applyError{text: o.Text, sentinel: sentinels()[o.Code]}
}

// applyError is an error of store.Apply, possibly on another node.
type applyError struct {
	text     string
	sentinel error
}

func (r *applyError) Error() string { return r.text }
func (r *applyError) Unwrap() error { return r.sentinel }

// maxRecent is the number of stored outcomes. It is larger than the number of proposals that can
// be in progress at a time.
const maxRecent = 4096

// recentProposals stores the outcomes of the last proposals, by ID and in a ring.
type recentProposals struct {
	ring []recentProposal
	next int
	byID map[proposalID]outcome
}

type recentProposal struct {
	ID      proposalID
	Outcome outcome
}

func newRecent() *recentProposals { return &recentProposals{byID: map[proposalID]outcome{}} }

func (r *recentProposals) add(id proposalID, o outcome) {
	if len(r.ring) < maxRecent {
		r.ring = append(r.ring, recentProposal{id, o})
	} else {
		delete(r.byID, r.ring[r.next].ID)
		r.ring[r.next] = recentProposal{id, o}
		r.next = (r.next + 1) % maxRecent
	}
	r.byID[id] = o
}

// list returns the outcomes, the oldest first.
func (r *recentProposals) list() []recentProposal {
	out := make([]recentProposal, 0, len(r.ring))
	out = append(out, r.ring[r.next:]...)
	return append(out, r.ring[:r.next]...)
}

// snapshotHead is the first line of a snapshot. The store's snapshot follows.
type snapshotHead struct {
	Format  int
	Applied uint64
	Recent  []recentProposal
}

const snapshotFormat = 1

func decodeHead(line []byte) (snapshotHead, error) {
	var h snapshotHead
	if err := json.Unmarshal(line, &h); err != nil {
		return h, fmt.Errorf("read snapshot header: %w", err)
	}
	if h.Format != snapshotFormat {
		return h, fmt.Errorf("snapshot format is %d, this version supports %d", h.Format, snapshotFormat)
	}
	return h, nil
}
