package lint

import (
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

const prefix = "mesh."

// plain matches the parts of a key that a suggestion may repeat.
var plain = regexp.MustCompile(`^[\w.-]+$`)

// looksOurs reports whether a key begins like a label of meshd, as Mesh.publish, meshd.publish and mesh_publish also do.
func looksOurs(key string) bool { return len(key) > 4 && strings.EqualFold(key[:4], "mesh") }

// suggestions returns the labels that closest may suggest. Of the many settings of routes, it has only the common ones.
func suggestions() (out []string) {
	for _, at := range []label.Place{label.OnService, label.OnTask, label.OnNode, label.OnCluster} {
		for _, l := range label.All() {
			if slices.Contains(l.On, at) && !strings.HasSuffix(l.Name, ".") && !strings.HasPrefix(l.Name, label.HTTP+".") {
				out = append(out, l.Name)
			}
		}
	}
	return append(out, label.HTTPHost, label.HTTPPath, label.HTTPPort, label.HTTPTLS, label.HTTPAuth, label.HTTPAllow, label.HTTPUsers, label.HTTPForwardAuth)
}

// closest returns the label that an unknown key most likely stands for, or "" if none is similar.
func closest(key string) (likely string) {
	if key == label.HTTP {
		return label.HTTPHost
	}
	lower := strings.ToLower(key)
	least := 4
	try := func(typed, name, rest string) {
		allowed := 1
		if strings.HasPrefix(lower, prefix) {
			allowed = max(1, (len(name)-len(prefix))/3)
		}
		if len(typed) > len(name)+allowed {
			return
		}
		if d := distance(typed, name); d <= allowed && d < least {
			likely, least = name+rest, d
		}
	}
	names := suggestions()
	if parts := strings.SplitN(key, ".", 3); len(parts) == 3 && len(parts[2]) <= 80 && plain.MatchString(parts[2]) {
		for _, family := range families {
			try(strings.ToLower(parts[0]+"."+parts[1]+"."), family, parts[2])
		}
	}
	for _, name := range names {
		try(lower, name, "")
	}
	for _, name := range names { // a part is missing, as in mesh.host
		if likely == "" && strings.HasSuffix(name, "."+strings.TrimPrefix(lower, prefix)) {
			likely = name
		}
	}
	return likely
}

// distance returns how many bytes must be inserted, removed, replaced or swapped with their neighbor to turn a into b.
func distance(a, b string) int {
	older, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range len(a) {
		row[0] = i + 1
		for j := range len(b) {
			row[j+1] = min(last[j], last[j+1], row[j]) + 1
			if a[i] == b[j] {
				row[j+1] = last[j]
			} else if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
		older, last, row = last, row, older
	}
	return last[len(b)]
}
