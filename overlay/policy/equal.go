package policy

import (
	"maps"
	"slices"
)

// Equal reports whether two workloads are the same. Both may be nil.
func (w *Workload) Equal(v *Workload) bool {
	return w == v || w != nil && v != nil && w.SameRights(v) && slices.Equal(w.Addresses, v.Addresses)
}

// SameRights reports whether two workloads differ at most in their addresses.
func (w *Workload) SameRights(v *Workload) bool {
	return w.ID == v.ID && w.Kind == v.Kind && w.Name == v.Name && w.Stack == v.Stack && w.Policy.Equal(v.Policy)
}

// Equal reports whether two states are the same.
func (s State) Equal(t State) bool {
	return s.SameOutside(t) && slices.EqualFunc(s.Workloads, t.Workloads, (*Workload).Equal)
}

// SameOutside reports whether two states differ at most in their workloads.
func (s State) SameOutside(t State) bool {
	return s.IngressVNI == t.IngressVNI && slices.Equal(s.Gateways, t.Gateways) && slices.Equal(s.Nodes, t.Nodes) &&
		slices.Equal(s.Restricted, t.Restricted) && slices.Equal(s.Routes, t.Routes) && slices.Equal(s.VisitorPorts, t.VisitorPorts) &&
		maps.EqualFunc(s.VisitorPortsAt, t.VisitorPortsAt, slices.Equal)
}
