package problems_test

import (
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestDiskProblemNamesTheLargest(t *testing.T) {
	dir := "/d/containers/" + strings.Repeat("a", 64)
	for want, is := range map[string]store.Condition{
		"3GB are in the log of container c|--log-limit|--force web`": {Type: store.LargestLog, Name: "c", Error: dir, Service: "web"},
		"in volume db|2 /d/db`": {Type: store.LargestVolume, Name: "db", Error: "/d/db"},
		"`docker diff c`":       {Type: store.LargestContainer, Name: "c"},
		"image ls":              {Type: store.LargestImages},
		"builder prune":         {Type: store.LargestCache},
		"largest directories":   {Type: store.LargestLog, Name: "c", Error: "/etc"},
		"du -xh":                {Type: store.LargestContainer, Name: "a;b"},
	} {
		withRig(t, func(r *rig) {
			is.Total = 3e9
			r.save(with(aNode("n2", "worker", "ready"), func(n *store.Node) { n.Description.Engine.Labels[label.DiskFull] = "space" }))
			r.after(time.Minute, "disk_full")
			r.save(&store.Conditions{NodeID: "n2", List: []store.Condition{{Type: store.DiskLow, Name: "/d"}, is}})
			r.after(time.Minute, "disk_full|"+want)
			r.node("n2", "ready")
			r.after(time.Minute, "disk_low|"+want)
		})
	}
}
