// Package bundle collects diagnostic data, such as logs and API responses, for a bug report. Each node redacts private data before it sends
// its part of the bundle.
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

	"github.com/meshd/meshd/meshd/api/endpoint"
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
		member.Handle(h.Node, report.GetBundle, h.get),
		member.Handle(h.Node, report.GetNodeBundle, h.getOwn),
	}
}

// self stands for the ID of a node that is in no swarm.
const self = "self"

func (h Handlers) get(r member.Request, none endpoint.None) (out report.Bundle, _ error) {
	c, manager := h.Node.Manager()
	id := r.URL.Query().Get("node")
	switch {
	case id == "":
		return h.cluster(r.Context()), nil
	case id == self, id == h.Node.Status().NodeID: // a manager that has started without a quorum has no tunnel to itself
		return h.getOwn(r, none)
	case !manager:
		return out, member.WorkerError(h.Node)
	}
	ctx, cancel := context.WithTimeout(r.Context(), nodeTimeout)
	defer cancel()
	if err := tunnel.Get(ctx, c.Nodes(), id, report.GetNodeBundle.Path, &out); err != nil {
		return out, fault.New(http.StatusServiceUnavailable, "%v", err)
	}
	return out, nil
}

func (h Handlers) cluster(ctx context.Context) report.Bundle {
	p := h.newPart()
	hostname, _ := os.Hostname() // the ID is enough
	p.Nodes = map[string]string{cmp.Or(h.Node.Status().NodeID, self): hostname}
	p.get(ctx, "doctor.json", report.Diagnose.Path, doctorTimeout)
	c, manager := h.Node.Manager()
	if !manager {
		p.Missing = append(p.Missing, "its state and the other nodes: only a running manager has them")
		return p.Bundle
	}
	p.get(ctx, "problems.json", report.ListProblems.Path, nodeTimeout)
	p.get(ctx, "denied.json", report.NetPath+"denials", nodeTimeout) // the core cannot import the policy feature's endpoint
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

func (h Handlers) getOwn(r member.Request, _ endpoint.None) (report.Bundle, error) {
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
	p.get(r.Context(), "data-plane.json", report.CheckNode.Path, 3*fileTimeout)
	return p.Bundle, nil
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
