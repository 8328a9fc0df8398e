package volumes

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// These paths of a node return the names of the remains that no manager has a record of.
const containersPath, unmountedPath = "/mesh/net/containers", "/mesh/net/unmounted"

// A manager waits askTimeout for these names, and shows maxNames of each kind.
const askTimeout, maxNames = 10 * time.Second, 100

// askForRemains asks a node for its plain containers, and for the data that tasks have left in volumes of their images.
func askForRemains(ctx context.Context, nodes http.RoundTripper, node string) (out []report.Remnant) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, list := range []struct{ path, subject, kind, reason string }{
		{containersPath, "containers", report.RemnantContainer, "it belongs to no service"},
		{unmountedPath, "volumes of images", report.RemnantAnonymous, "data in a VOLUME of the image, which does not move"},
	} {
		var names []string
		if err := tunnel.Get(ctx, nodes, node, list.path, &names); err != nil {
			out = append(out, report.Remnant{Kind: report.RemnantUnknown, Name: list.subject, Reason: err.Error(), Spare: true})
			continue
		}
		for _, name := range names[:min(len(names), maxNames)] {
			out = append(out, report.Remnant{Kind: list.kind, Name: fmt.Sprintf("%.200s", name), Reason: list.reason, Spare: true})
		}
	}
	return out
}

// ownContainers returns the names of the running containers of this node that are not tasks.
func (h Handlers) ownContainers(w http.ResponseWriter, r *http.Request) error {
	var all []struct {
		Names  []string
		Labels map[string]string
	}
	if err := h.Engine.Get(r.Context(), "/containers/json", &all); err != nil {
		return err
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
	wire.ReplyList(w, names)
	return nil
}

// ownUnmounted returns SERVICE:PATH for each volume of an image on this node that a task has written to.
func (h Handlers) ownUnmounted(w http.ResponseWriter, r *http.Request) error {
	var names []string
	if h.UnmountedData != nil {
		all, err := h.UnmountedData(r.Context())
		if err != nil {
			return err
		}
		for _, d := range all {
			names = append(names, d.Service+":"+d.Path)
		}
	}
	slices.Sort(names)
	wire.ReplyList(w, slices.Compact(names))
	return nil
}
