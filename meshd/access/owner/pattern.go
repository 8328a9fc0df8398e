package owner

import (
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/store"
)

// A pattern is the name of a volume in which # stands for a slot or an ID, and * for any text.
const wildcards = "#*"

var toRegexp = strings.NewReplacer("#", `(\d+|[a-z0-9]{25})`, `\*`, ".*")

// mounted returns the patterns of the named volumes in the possible specs of a service, with their mounts. s may be nil.
func mounted(s *store.Service) iter.Seq2[string, mount.Mount] {
	return func(yield func(string, mount.Mount) bool) {
		if s == nil {
			return
		}
		for _, spec := range s.PossibleSpecs() {
			if c := spec.TaskTemplate.ContainerSpec; c != nil {
				for _, m := range c.Mounts {
					if m.Type == mount.TypeVolume && m.Source != "" && !yield(original(patternOf(spec, m.Source)), m) {
						return
					}
				}
			}
		}
	}
}

func patternOf(s *swarm.ServiceSpec, source string) string {
	if !strings.Contains(source, "{{") {
		return source
	}
	var v placeholder.Values
	v.Service.ID, v.Service.Name, v.Service.Labels = "#", s.Name, s.Labels
	v.Node.ID, v.Node.Hostname, v.Node.Platform = "#", "*", swarm.Platform{Architecture: "*", OS: "*"}
	v.Task.ID, v.Task.Slot, v.Task.Name = "#", "#", s.Name+".#.#"
	pattern, _ := placeholder.Expand(source, v) // a node rejects the task if this fails
	return pattern
}

// original returns the volume whose former data an operation has kept under a name. It returns other names as they are.
func original(name string) string {
	name, _, _ = strings.Cut(name, ".old-")
	return name
}

// ends returns the text before the first and after the last wildcard.
func ends(pattern string) (head, tail string) {
	if i := strings.IndexAny(pattern, wildcards); i >= 0 {
		return pattern[:i], pattern[strings.LastIndexAny(pattern, wildcards)+1:]
	}
	return pattern, pattern
}

// covers reports whether a pattern stands for a name, or is the same pattern.
func covers(pattern, name string) bool {
	if head, _ := ends(pattern); pattern == name || head == pattern || !strings.HasPrefix(name, head) {
		return pattern == name
	}
	match, _ := regexp.MatchString("^"+toRegexp.Replace(regexp.QuoteMeta(pattern))+"$", name) // invalid UTF-8 names no volume
	return match
}

// overlap reports whether two patterns may stand for the same name.
func overlap(a, b string) bool {
	headA, tailA := ends(a)
	headB, tailB := ends(b)
	if headA == a || headB == b {
		return covers(a, b) || covers(b, a)
	}
	return (strings.HasPrefix(headA, headB) || strings.HasPrefix(headB, headA)) && (strings.HasSuffix(tailA, tailB) || strings.HasSuffix(tailB, tailA))
}

// Mounts reports whether a spec may mount one of some volumes.
func Mounts(spec *swarm.ServiceSpec, names []string) bool {
	return slices.ContainsFunc(Mounted(&store.Service{Service: swarm.Service{Spec: *spec}}), func(pattern string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return covers(pattern, original(name)) })
	})
}
