// Package bundle collects the evidence for a bug report. Each node removes what is private before its part leaves it.
package bundle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime/pprof"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// A node may take fileTimeout for each of its files, and nodeTimeout for all. The doctor's checks take longer.
const fileTimeout, nodeTimeout, doctorTimeout = 10 * time.Second, time.Minute, 2 * time.Minute

// Handlers handles the requests for bundles. Route serves any request of the API.
type Handlers struct {
	Node    member.Node
	Version string
	View    func() agent.View
	Route   wire.Handler
}

// Routes returns the routes of the handlers.
func (h Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, report.BundlePath, h.serve, access.Administer),
		wire.NewRoute(http.MethodGet, report.NetPath+"bundle", h.serveNode, access.Administer),
	}
}

// self stands for the ID of a node that is in no swarm.
const self = "self"

func (h Handlers) serve(w http.ResponseWriter, r *http.Request) error {
	c, manager := h.Node.Manager()
	var out report.Bundle
	switch id := r.URL.Query().Get("node"); {
	case id == "":
		out = h.cluster(r.Context())
	case id == self, id == h.Node.Status().NodeID: // a manager that has started without a quorum has no tunnel to itself
		return h.serveNode(w, r)
	case !manager:
		return member.WorkerError(h.Node)
	default:
		ctx, cancel := context.WithTimeout(r.Context(), nodeTimeout)
		defer cancel()
		if err := tunnel.Get(ctx, c.Nodes(), id, report.NetPath+"bundle", &out); err != nil {
			return fault.New(http.StatusServiceUnavailable, "%v", err)
		}
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func (h Handlers) cluster(ctx context.Context) report.Bundle {
	p := h.newPart()
	hostname, _ := os.Hostname() // the ID is enough
	p.Nodes = map[string]string{cmp.Or(h.Node.Status().NodeID, self): hostname}
	p.get(ctx, "doctor.json", "/mesh/doctor", doctorTimeout)
	c, manager := h.Node.Manager()
	if !manager {
		p.Missing = append(p.Missing, "its state and the other nodes: only a running manager has them")
		return p.Bundle
	}
	p.get(ctx, "problems.json", report.ProblemsPath, nodeTimeout)
	p.get(ctx, "denied.json", report.NetPath+"denials", nodeTimeout)
	events, _, _ := c.Journal().After(0)
	p.encode("events.json", events)
	leader, _ := c.Leader()
	lists, managers := map[string][]any{}, h.Node.Status().Managers
	c.Store().View(func(v *store.View) {
		if v.Cluster() == nil {
			p.Missing = append(p.Missing, "its state and the other nodes: this manager has had no quorum since its start")
			for _, m := range managers {
				p.Nodes[m.NodeID] = cmp.Or(p.Nodes[m.NodeID], m.Addr)
			}
			return
		}
		p.encode("swarm.json", map[string]any{"Swarm": view.Swarm(v.Cluster()).ClusterInfo, "Level": v.Level()})
		for _, n := range v.Nodes() {
			p.Nodes[n.ID], lists["nodes"] = n.Hostname(), append(lists["nodes"], view.Node(n, leader))
		}
		for _, s := range v.Services() {
			lists["services"] = append(lists["services"], view.Service(v, s))
		}
		for _, t := range v.Tasks() {
			lists["tasks"] = append(lists["tasks"], t)
		}
		for _, n := range v.Networks() {
			lists["networks"] = append(lists["networks"], n)
		}
		for _, o := range v.Volumes() {
			lists["volumes"] = append(lists["volumes"], o)
		}
	})
	for name, list := range lists {
		p.encode(name+".json", list)
	}
	return p.Bundle
}

func (h Handlers) serveNode(w http.ResponseWriter, r *http.Request) error {
	p := h.newPart()
	for name, profile := range map[string]struct {
		kind  string
		debug int
	}{"goroutines.txt": {"goroutine", 1}, "heap.pprof": {"heap", 0}} { // neither has the content of memory
		var data bytes.Buffer
		if p.has(name, pprof.Lookup(profile.kind).WriteTo(&data, profile.debug)) {
			p.Files[name] = data.Bytes()
		}
	}
	p.encode("meshd.json", map[string]any{"Version": h.Version, "Time": time.Now(), "Status": h.Node.Status()})
	if log, err := ownLog(r.Context()); p.has("meshd.log", err) {
		p.Files["meshd.log"] = []byte(p.scrub.log(string(log)))
	}
	p.get(r.Context(), "info.json", "/info", fileTimeout)
	p.get(r.Context(), "data-plane.json", report.NetPath+"check", 3*fileTimeout)
	wire.Reply(w, http.StatusOK, p.Bundle)
	return nil
}

// part is a Bundle that is being collected.
type part struct {
	report.Bundle
	route wire.Handler
	scrub scrubber
}

func (h Handlers) newPart() *part {
	var known privateValues
	for _, a := range h.View().Tasks {
		known.addTemplate(a.ServiceName, &a.Task.Spec)
		for _, s := range a.Secrets {
			known.add(string(s.Spec.Data))
		}
	}
	if c, manager := h.Node.Manager(); manager {
		c.Store().View(known.addStored)
	}
	return &part{Bundle: report.Bundle{Files: map[string][]byte{}}, route: h.Route, scrub: known.scrubber()}
}

// has reports whether a file was collected, and otherwise notes why not.
func (p *part) has(name string, err error) bool {
	if err != nil {
		p.Missing = append(p.Missing, name+": "+p.scrub.message(err.Error()))
	}
	return err == nil
}

func (p *part) encode(name string, value any) {
	if data, err := p.scrub.json(value); p.has(name, err) {
		p.Files[name] = data
	}
}

// get adds the response to a request of the API.
func (p *part) get(ctx context.Context, name, path string, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	w := httptest.NewRecorder()
	err := p.route(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
	if err == nil && w.Code != http.StatusOK {
		err = errors.New(w.Body.String())
	}
	if p.has(name, err) {
		p.encode(name, json.RawMessage(w.Body.Bytes()))
	}
}
