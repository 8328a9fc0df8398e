// Package label declares the mesh.* labels, with which users configure the features that Docker's API has no fields
// for. Its subpackages parse and check the more complex labels.
//
// To add a label, declare it in services.go, routes.go or objects.go, and write the code that acts on it. The
// declaration ([Label]) determines how the label is validated, which warnings it causes, and which nodes receive it.
// Then run "go test ./orchestrator/label -update", which adds the label to docs/reference.md.
package label

import (
	"slices"
	"strings"
)

// Place is a kind of object that has labels, as messages name it.
type Place string

// The places.
const (
	OnService   Place = "a service"
	OnTask      Place = "a container"
	OnContainer Place = "a container outside of a service"
	OnNode      Place = "a node"
	OnEngine    Place = "a Docker Engine"
	OnCluster   Place = "the cluster"
	OnNetwork   Place = "a network"
	OnVolume    Place = "a volume"
	OnSecret    Place = "a secret"
	OnConfig    Place = "a config"
)

// Label is the declaration of a label.
type Label struct {
	// Name is the key. If it ends in a dot, a name of the user's choice follows.
	Name string
	// Example is the key with a typical value or a placeholder, as the reference shows it.
	Example string
	// On lists where the label has an effect. A row names only the places in addition to that of its section.
	On []Place

	// Check returns an error if a value is invalid. The API refuses it on services, nodes and the cluster, and warns elsewhere.
	Check func(key, value string) error
	// Valid replaces Check if a release has accepted invalid values. They get a warning.
	Valid func(value string) bool
	// Parser replaces Check if that would need other labels, the store or a large library. It is the package that parses and
	// admits the label when meshd/api/spec calls it. A label with none of the three takes any value.
	Parser string

	// New is set in the release that adds the label. The API refuses it while a node of the previous release would ignore it.
	New bool
	// spelling is set if the label is a switch: it takes the values of ParseSwitch, and perhaps others.
	spelling *spelling
	// By default, a label of a service reaches the nodes that share a network with it, and one of the cluster reaches none.
	// allNodes sends it to all, and private only to those that run the service's tasks.
	allNodes, private bool

	section, doc string
}

// section is a table of the reference.
type section struct {
	name string
	on   Place
}

// all has the rows. The other lists have the few that managers look at for each change of a service or of the cluster.
var all, toAllNodes, private []*Label

// routeSettings has the names of the rows for routes, without their common beginning.
var routeSettings = map[string]bool{}

// declare adds a row and returns its name. example is what follows the name, and doc is the line of the reference.
func (s section) declare(name, example string, l Label, doc string) string {
	l.Name, l.Example, l.On, l.section, l.doc = name, name+example, append([]Place{s.on}, l.On...), s.name, doc
	all = append(all, &l)
	if s == routes {
		routeSettings[strings.TrimPrefix(name, HTTP+".")] = true
	}
	if l.spelling != nil {
		switches[name] = l.spelling
	}
	if l.allNodes {
		toAllNodes = append(toAllNodes, &l)
	}
	if l.private {
		private = append(private, &l)
	}
	return name
}

// All returns all declarations. The caller must not modify them.
func All() []*Label { return all }

// Below returns the labels that continue a name after a dot.
func Below(name string) (out []string) {
	for _, l := range all {
		if strings.HasPrefix(l.Name, name+".") {
			out = append(out, l.Name)
		}
	}
	return out
}

// Find returns the declaration of a key in this place, or nil if there is none.
func (p Place) Find(key string) *Label {
	if !strings.HasPrefix(key, "mesh.") {
		return nil
	}
	for _, l := range all {
		if (key == l.Name || strings.HasSuffix(l.Name, ".") && strings.HasPrefix(key, l.Name)) && slices.Contains(l.On, p) {
			return l
		}
	}
	return nil
}

// UsedBy reports whether an object with these labels uses the label.
func (l *Label) UsedBy(labels map[string]string) bool {
	value := labels[l.Name]
	return value != "" && (l.spelling == nil || !IsOff(value))
}

// OfPolicy returns those labels of a service or a container that belong to network policy, or nil if there are none.
func OfPolicy(labels map[string]string) map[string]string {
	var out map[string]string
	for _, l := range []string{AllowFrom, AllowTo, Policy} {
		if v, found := labels[l]; found {
			if out == nil {
				out = map[string]string{}
			}
			out[l] = v
		}
	}
	return out
}
