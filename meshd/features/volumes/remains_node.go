package volumes

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// A manager waits askTimeout for the names of a node's containers, and shows maxNames of them.
const askTimeout, maxNames = 10 * time.Second, 100

// askForRemains asks a node for its plain containers.
func askForRemains(ctx context.Context, nodes http.RoundTripper, node string) (out []report.Remnant) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var names []string
	if err := tunnel.Get(ctx, nodes, node, volumesapi.NodeContainers.Path, &names); err != nil {
		return []report.Remnant{{Kind: report.RemnantUnknown, Name: "containers", Reason: err.Error(), Spare: true}}
	}
	for _, name := range names[:min(len(names), maxNames)] {
		out = append(out, report.Remnant{
			Kind: report.RemnantContainer, Name: fmt.Sprintf("%.200s", name), Reason: "it belongs to no service", Spare: true,
		})
	}
	return out
}

func (h handlers) ownContainers(r member.Request) ([]string, error) {
	var all []struct {
		Names  []string
		Labels map[string]string
	}
	if err := h.engine.Get(r.Context(), "/containers/json", &all); err != nil {
		return nil, err
	}
	var names []string
	for _, c := range all {
		if len(c.Names) == 0 {
			continue
		}
		if name := path.Base(c.Names[0]); !strings.HasSuffix(name, "."+c.Labels[netopt.Task]) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}
