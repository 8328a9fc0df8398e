package report

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

const (
	// RevocationsPath is the route for a list of LateNode.
	RevocationsPath = PolicyPath + "/revocations"
	// MaxChanges limits LateNode.Changes.
	MaxChanges = 10
	// LateAdvice says what to do about a LateNode.
	LateAdvice = `bring the node back, or switch it off and remove it with "meshctl node rm"; "meshctl policy wait" checks again`
)

// LateNode is a node that is not known to hold changes that take access away.
type LateNode struct {
	MissingNode
	// Changes names the changed objects, newest first. It is empty if the manager has started since it last heard of the node.
	Changes []string `json:",omitempty"`
	// Age is the time since the newest change.
	Age time.Duration
}

func (n LateNode) String() string {
	return fmt.Sprintf("node %s (%s) may still allow what was taken away from %s",
		cmp.Or(n.Hostname, n.ID), cmp.Or(n.Error, n.Reason), cmp.Or(strings.Join(n.Changes, ", "), "any service before this manager started"))
}
