// Package lookup finds objects of the swarm by the names and IDs that users enter.
package lookup

import (
	"cmp"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Find returns the object with the ID ref. If there is none, it returns the object with the name ref, and then the
// only object whose ID begins with ref. kind is the kind of object for error messages.
func Find[T store.Object](kind, ref string, all []T, name func(T) string) (found T, err error) {
	var byName, byPrefix []T
	for _, o := range all {
		if o.Key() == ref {
			return o, nil
		}
		if name(o) == ref {
			byName = append(byName, o)
		}
		if strings.HasPrefix(o.Key(), ref) {
			byPrefix = append(byPrefix, o)
		}
	}
	for _, matches := range [][]T{byName, byPrefix} {
		switch len(matches) {
		case 0:
		case 1:
			return matches[0], nil
		default:
			return found, fault.Invalid("%s %s is ambiguous (%d matches found)", kind, ref, len(matches))
		}
	}
	return found, fault.NotFound(kind, ref)
}

// Node finds a node by its ID, its former ID, its hostname or the beginning of its ID.
func Node(v *store.View, ref string) (*store.Node, error) {
	if n := v.Node(ref); n != nil {
		return n, nil
	}
	return Find("node", ref, v.Nodes(), func(n *store.Node) string {
		if ref != "" && n.FormerID() == ref {
			return ref
		}
		return n.Hostname()
	})
}

// Service finds a service by its ID, its name or the beginning of its ID.
func Service(v *store.View, ref string) (*store.Service, error) {
	v = v.Visible()
	if s := v.Service(ref); s != nil {
		return s, nil
	}
	if s := v.ServiceByName(ref); s != nil {
		return s, nil
	}
	return Find("service", ref, v.Services(), func(s *store.Service) string { return s.Spec.Name })
}

// Task finds a task by its ID, its name (see tasklife.Name) or the beginning of its ID.
func Task(v *store.View, ref string) (*store.Task, error) {
	v = v.Visible()
	if t := v.Task(ref); t != nil {
		return t, nil
	}
	return Find("task", ref, v.Tasks(), func(t *store.Task) string { return tasklife.Name(v, t) })
}

// Network finds a network by its ID, its name or the beginning of its ID.
func Network(v *store.View, ref string) (*store.Network, error) {
	v = v.Visible()
	if n := cmp.Or(v.Network(ref), v.NetworkByName(ref)); n != nil {
		return n, nil
	}
	return Find("network", ref, v.Networks(), func(n *store.Network) string { return n.Spec.Name })
}

// View calls fn with a view of the store and returns its error.
func View(st *store.Store, fn func(*store.View) error) (err error) {
	st.View(func(v *store.View) { err = fn(v) })
	return err
}
