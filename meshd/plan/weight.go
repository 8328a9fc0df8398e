package plan

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/label"
)

// The value of label.Weight is "even", or a property of nodes, as in placement constraints, with the weight of each value:
//
//	node.labels.tier:big=4,small=1
//	node.hostname:pi=1,*=8
const (
	evenWeights  = "even"
	nodeHostname = "node.hostname"
	nodeLabel    = "node.labels."
	anyValue     = "*"
)

// weights determines the share of a service's connections that the tasks of each node get. The zero value uses the
// weights in the nodes' own labels.
type weights struct {
	of      string // the property of nodes, or empty for the nodes' own weights
	even    bool
	byValue map[string]uint16
}

// CheckNodeWeight returns an error if a node's label.NodeWeight is invalid.
func CheckNodeWeight(labels map[string]string) error {
	v, ok := labels[label.NodeWeight]
	if _, valid := weight(v); ok && !valid {
		return fmt.Errorf("label %s=%s: must be a number from 0 to %d", label.NodeWeight, v, ipvs.MaxWeight)
	}
	return nil
}

// weight parses a weight and reports whether it is valid.
func weight(text string) (uint16, bool) {
	n, err := strconv.ParseUint(text, 10, 16)
	return uint16(n), err == nil && n <= ipvs.MaxWeight
}

// weightsOf parses a service's label.Weight.
func weightsOf(labels map[string]string) (weights, error) {
	v, ok := labels[label.Weight]
	if !ok {
		return weights{}, nil
	}
	if v == evenWeights {
		return weights{even: true}, nil
	}
	of, list, _ := strings.Cut(v, ":")
	w := weights{of: of, byValue: map[string]uint16{}}
	wrong := fmt.Errorf("label %s=%s: must be %s, or such as node.labels.tier:big=4,small=1 or %s:pi=1,%s=8, with weights from 0 to %d",
		label.Weight, v, evenWeights, nodeHostname, anyValue, ipvs.MaxWeight)
	if of != nodeHostname && (!strings.HasPrefix(of, nodeLabel) || of == nodeLabel) {
		return weights{}, wrong
	}
	for pair := range strings.SplitSeq(list, ",") {
		value, text, _ := strings.Cut(pair, "=")
		n, valid := weight(text)
		if _, twice := w.byValue[value]; !valid || value == "" || twice {
			return weights{}, wrong
		}
		w.byValue[value] = n
	}
	return w, nil
}

// on returns the weight of tasks on node n. Tasks with weight zero get no new connections.
func (w weights) on(n node) uint16 {
	switch {
	case w.even:
		return 1
	case w.of == "":
		if own, valid := weight(n.Labels[label.NodeWeight]); valid {
			return own
		}
		return 1
	}
	value := n.Hostname
	if label, ok := strings.CutPrefix(w.of, nodeLabel); ok {
		value = n.Labels[label]
	}
	for _, v := range []string{value, anyValue} {
		if n, ok := w.byValue[v]; ok {
			return n
		}
	}
	return 1
}
