package label

import (
	"maps"
	"slices"
)

// FirstNew returns a label that is New in this release and that next adds to before, or "" if there is none.
func (p Place) FirstNew(before, next map[string]string) string {
	for _, key := range slices.Sorted(maps.Keys(next)) {
		if _, had := before[key]; !had {
			if l := p.Find(key); l != nil && l.New {
				return key
			}
		}
	}
	return ""
}

// ConcernAllNodes reports whether a service with these labels uses one that all nodes must know.
func ConcernAllNodes(labels map[string]string) bool {
	return len(labels) > 0 && slices.ContainsFunc(toAllNodes, func(l *Label) bool { return slices.Contains(l.On, OnService) && l.UsedBy(labels) })
}

// SameForAllNodes reports whether two versions of a service agree in the labels that all nodes must know.
func SameForAllNodes(a, b map[string]string) bool {
	return !slices.ContainsFunc(toAllNodes, func(l *Label) bool { return slices.Contains(l.On, OnService) && a[l.Name] != b[l.Name] })
}

// WithoutPrivate returns the labels of a service for nodes that may run none of its tasks. It does not modify its argument.
func WithoutPrivate(labels map[string]string) map[string]string {
	for _, l := range private {
		if l.UsedBy(labels) {
			labels = maps.Clone(labels)
			delete(labels, l.Name)
		}
	}
	return labels
}

// OfClusterForNodes returns those labels of the cluster that nodes get.
func OfClusterForNodes(labels map[string]string) map[string]string {
	out := map[string]string{}
	for _, l := range toAllNodes {
		if value, found := labels[l.Name]; found && slices.Contains(l.On, OnCluster) {
			out[l.Name] = value
		}
	}
	return out
}
