package databases

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/client"
)

// checkVolumes returns an error if witness.sh has found a volume in use, or empty for a second time.
func (d *drill) checkVolumes() error {
	var errs []error
	for _, n := range d.nodes {
		list, err := n.engine.VolumeList(d.t.Context(), client.VolumeListOptions{})
		errs = append(errs, err)
		for _, v := range list.Items {
			starts, _ := os.ReadFile(filepath.Join(v.Mountpoint, "starts")) // missing if no container has started with the volume
			name, _, _ := strings.Cut(v.Name, ".")                          // a copy that was set aside has a suffix
			errs = append(errs, d.checkStarts(n.Name, name, string(starts)))
		}
	}
	want := 0
	for _, s := range d.services {
		want += s.replicas
	}
	if len(d.emptyStarts) != want {
		errs = append(errs, fmt.Errorf("tasks have used the volumes %v, want %d volumes", slices.Sorted(maps.Keys(d.emptyStarts)), want))
	}
	return errors.Join(errs...)
}

func (d *drill) checkStarts(node, volume, starts string) (err error) {
	for line := range strings.Lines(starts) {
		state, at, _ := strings.Cut(strings.TrimSpace(line), " ")
		start := at + " on " + node
		switch earlier := d.emptyStarts[volume]; {
		case state == "shared":
			err = errors.Join(err, fmt.Errorf("two containers shared the volume %s at %s", volume, start))
		case state == "empty" && earlier == "":
			d.emptyStarts[volume] = at
		case state == "empty" && earlier != at: // a moved volume has the same line on two nodes
			err = errors.Join(err, fmt.Errorf("tasks started on an empty volume %s at %s and at %s", volume, earlier, start))
		}
	}
	return err
}
