package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

// UnmountedData reports data in the volumes of images on a node. It is no problem if the service does not try to keep data, as with a cache.
// err says why the list is incomplete.
func UnmountedData(node string, all []unmounted.Data, err error) (out []Finding) {
	const check = "volumes"
	for _, d := range all {
		rescue := fmt.Sprintf(`"meshctl volume export --node %s -o data.tar %s" and "meshctl volume import VOLUME data.tar"`, node, d.Volume)
		disposable := "if it is disposable, add a mount without a source: type=volume,target=" + d.Path
		var f Finding
		switch {
		case len(d.Strays) == 0 && !d.Running && !d.Filled:
			continue
		case len(d.Strays) == 0 && d.Running:
			f = passed(check, "service %s writes to its image's VOLUME %s, and each new task starts without that data", d.Service, d.Path)
			f.Advice = "to keep it, copy it to a named volume and mount that there; " + disposable
		case d.Running:
			f = problem(check, "to keep the data, scale the service to 0, run "+rescue+", and mount that volume at "+d.Path+"; "+disposable,
				"service %s mounts %s, but writes to its image's VOLUME %s: that data is not backed up, and the next task starts without it", d.Service, some(d.Strays), d.Path)
		default:
			remove := "docker volume rm " + d.Volume
			if d.Container != "" {
				remove = fmt.Sprintf("docker rm --volumes %.12s", d.Container)
			}
			f = problem(check, "if you need it, run "+rescue+"; then remove it on this node: "+remove,
				"an earlier task of service %s ran for %v, and has left data in its image's VOLUME %s", d.Service, d.Ran.Round(time.Second), d.Path)
		}
		if !slices.Contains(out, f) {
			out = append(out, f)
		}
	}
	if err != nil {
		out = append(out, Finding{Check: check, Level: Unseen, Says: "cannot look for data in anonymous volumes: " + err.Error()})
	}
	return out
}
