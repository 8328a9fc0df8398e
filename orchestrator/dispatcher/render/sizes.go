package render

import (
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Sizes estimates the size of assignments in a message, and shortens them by references
// to earlier ones of the same message.
type Sizes struct {
	// byKind has the size of one assignment of each kind in bytes, without files. Others are about
	// as large.
	byKind map[string]int
	// referable has the first complete assignment of each kind, by task ID.
	referable map[string]string
}

// NewSizes returns the Sizes for one message.
func NewSizes() Sizes { return Sizes{byKind: map[string]int{}, referable: map[string]string{}} }

// assignmentKind returns a key that is the same for tasks whose assignments have the same values in
// all fields that Assignment.Refer omits.
func assignmentKind(t *store.Task) string {
	if t.Attached() {
		return t.ID
	}
	return fmt.Sprint(store.SpecKey(t.ServiceID, t.SpecVersion), " ", tasklife.Ended(t), tasklife.Wanted(t), hasOwnPorts(t))
}

// hasOwnPorts reports whether a task has other ports than its service.
func hasOwnPorts(t *store.Task) bool { return len(t.Status.PortStatus.Ports) > 0 }

// Refer replaces what an earlier assignment of the message has, too, by a reference to it, if there
// is one. It returns the assignment and its size.
func (s Sizes) Refer(a protocol.Assignment, t *store.Task) (protocol.Assignment, int) {
	if first := s.referable[assignmentKind(t)]; first != "" {
		a = a.Refer(first, !hasOwnPorts(t))
	}
	return a, s.Of(a, t)
}

// AddReferable allows later assignments to refer to this one.
func (s Sizes) AddReferable(a protocol.Assignment, t *store.Task) {
	if a.Like == "" && !t.Attached() {
		s.referable[assignmentKind(t)] = t.ID
	}
}

// Of returns the approximate size of an assignment in a message, in bytes.
func (s Sizes) Of(a protocol.Assignment, t *store.Task) int {
	size := 0
	for _, f := range a.Secrets {
		size += base64.StdEncoding.EncodedLen(len(f.Spec.Data))
	}
	for _, f := range a.Configs {
		size += base64.StdEncoding.EncodedLen(len(f.Spec.Data))
	}
	a.Secrets, a.Configs = nil, nil
	key := assignmentKind(t)
	if a.Like != "" {
		key += " short"
	}
	if _, found := s.byKind[key]; !found {
		data, _ := json.Marshal(a) // if it fails, sending the message fails, too
		s.byKind[key] = len(data)
	}
	return size + s.byKind[key]
}
