package policyapi

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

const (
	// MaxChanges limits LateNode.Changes.
	MaxChanges = 10
	// LateHeld is the reason of an entry that stands for all nodes, while the new version of a service may not start.
	LateHeld = "held"
	// LateUpdating is the reason protocol.NodeUpdating.
	LateUpdating = "updating"
)

// LateNode is a node that is not known to hold changes that take access away.
type LateNode struct {
	MissingNode
	// Changes names the changed objects, newest first. It is empty if the manager has started since it last heard of the node.
	Changes []string `json:",omitempty"`
	// Age is the time since the newest change.
	Age time.Duration
}

// Advice says what to do about the node.
func (n LateNode) Advice() string {
	return cmp.Or(map[string]string{
		LateHeld:     "it waits for depends_on or pre_start",
		LateUpdating: `a task keeps its host port until the update replaces it, see "meshctl service ps"`,
	}[n.Reason], `bring the node back, or switch it off and remove it with "meshctl node rm"`) + `; "meshctl policy wait" checks again`
}

// String describes the entry for a user.
func (n LateNode) String() string {
	if n.Reason == LateHeld {
		return "the new version of " + strings.Join(n.Changes, ", ") + " has not started, and the earlier ports and routes apply"
	}
	return fmt.Sprintf("node %s (%s) may still allow what was taken away from %s",
		cmp.Or(n.Hostname, n.ID), cmp.Or(n.Error, n.Reason), cmp.Or(strings.Join(n.Changes, ", "), "any service before this manager started"))
}
