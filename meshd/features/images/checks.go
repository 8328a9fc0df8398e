package images

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// firstCopy is the time that a new image has for its second copy.
const firstCopy = 5 * time.Minute

// checkImages reports images that no registry has, and too few nodes.
func checkImages(q *check.Case) {
	q.Reads(store.KindImage, store.KindNode)
	nodes := q.Nodes()
	var users map[string][]*store.Service
	for _, o := range q.Images() {
		up := sources.Available(q.View, o)
		if len(up) > 1 || !o.Unused.IsZero() {
			continue
		}
		could := slices.DeleteFunc(slices.Clone(nodes), func(n *store.Node) bool { return slices.Contains(up, n.ID) || !sources.RunsOn(o, n) })
		if len(up) == 1 && (len(could) == 0 || !q.Passed(o.CreatedAt.Add(firstCopy))) {
			continue
		}
		if users == nil {
			q.Reads(store.KindService)
			users = map[string][]*store.Service{}
			for _, s := range q.Services() {
				key := sources.Parse(sources.ImageOf(&s.Spec.TaskTemplate)).Key()
				users[key] = append(users[key], s)
			}
		}
		causes := check.AnyDown(o.Holders...)
		if len(up) == 1 && !slices.ContainsFunc(could, func(n *store.Node) bool { return placement.Reached(n) && placement.FullDisk(n) == "" }) {
			causes = append(causes, check.NodeDown(could[0].ID), check.DiskFull(could[0].ID))
		}
		reportImage(q, o, len(up) == 0, users[o.Key()], causes)
	}
}

// reportImage reports a problem of the first service that runs an image, with effects on the others.
func reportImage(q *check.Case, o *store.Image, lost bool, users []*store.Service, causes []string) {
	const topic = "images"
	name := fmt.Sprintf("%s@%.19s", o.Repository, o.Digest)
	reason, keepers := catalog.ImageSingle, "only one node"
	advice := "unless a copy is on its way, check the other nodes and their disks; the leader's log has the reason"
	if lost {
		reason, keepers, advice = catalog.ImageLost, "no reachable node", "bring back a node that has the image, or build and deploy it again"
	}
	if lost && len(users) == 0 {
		q.Note(check.OfCluster(), topic, reason, "a rollback cannot return to "+name+": no reachable node keeps a copy", "")
	}
	for i, s := range users {
		f := q.Warn(check.OfService(s), topic, reason,
			fmt.Sprintf("service %s: no registry has %s, and %s keeps a copy", s.Spec.Name, name, keepers), advice)
		f.Item, f.For, f.CausedBy, f.Brief = "", check.Transient, causes, keepers+" has the image of "+s.Spec.Name
		if i == 0 {
			causes = append(slices.Clip(causes), f.Key())
		}
	}
}
