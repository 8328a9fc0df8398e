package sources

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// firstCopy is the time that a new image has for its second copy before that counts as missing.
const firstCopy = time.Minute

// Shortage names the used images that have too few copies.
type Shortage struct {
	// Lost and LostEarlier have no copy. The latter are only those of earlier versions of services.
	Lost, LostEarlier []string
	// Single have one copy, although the cluster has another node of their platform.
	Single []string
}

// ShortageOf counts the copies on nodes that are not down.
func ShortageOf(v *store.View) (out Shortage) {
	used, current, nodes := usedImages(v), map[string]bool{}, v.Nodes()
	for _, s := range v.Services() {
		current[Parse(ImageOf(&s.Spec.TaskTemplate)).Key()] = true
	}
	for _, o := range v.Images() {
		name, up := fmt.Sprintf("%s@%.19s", o.Repository, o.Digest), Available(v, o)
		switch {
		case !used[o.Key()], len(up) > 1:
		case len(up) == 0 && current[o.Key()]:
			out.Lost = append(out.Lost, name)
		case len(up) == 0:
			out.LostEarlier = append(out.LostEarlier, name)
		case time.Since(o.CreatedAt) > firstCopy && slices.ContainsFunc(nodes, func(n *store.Node) bool { return n.ID != up[0] && RunsOn(o, n) }):
			out.Single = append(out.Single, name)
		}
	}
	return out
}
