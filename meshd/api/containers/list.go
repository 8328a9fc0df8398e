package containers

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func (h *Handlers) inspect(w http.ResponseWriter, r *http.Request) error {
	if !member.InSwarm(h.Node.Status().State) {
		return h.Engine.Forward(w, r)
	}
	status, header, body, err := h.Engine.Fetch(r)
	if err != nil || status != http.StatusOK || !bytes.Contains(body, []byte(networkIDKey)) {
		return writeResult(w, status, header, body, err)
	}
	networks, err := h.Engine.MeshNetworks(r.Context())
	if err != nil {
		return err
	}
	info, err := readPortInfo(body)
	if err != nil {
		return err
	}
	return engine.WriteResponse(w, status, header, translateInspection(body, info, networks))
}

// list translates the filters "network", which may contain names and IDs of the swarm, and "is-task" for the engine.
func (h *Handlers) list(w http.ResponseWriter, r *http.Request) error {
	if !member.InSwarm(h.Node.Status().State) {
		return h.Engine.Forward(w, r)
	}
	raw := r.URL.Query().Get("filters")
	f, err := wire.DecodeFilters(raw)
	if err != nil || !wire.EngineReadsFilters(raw) {
		return h.Engine.Forward(w, r) // the engine returns an error
	}
	networks, err := h.Engine.MeshNetworks(r.Context())
	if err != nil {
		return err
	}
	sent := f.Encode()
	for engineID, n := range networks {
		for i, want := range f["network"] {
			if want == n.ID || want == n.Name() {
				f["network"][i] = engineID
			}
		}
	}
	q := r.URL.Query()
	noTasks, limit := translateIsTask(f), 0
	if noTasks {
		if limit, _ = strconv.Atoi(q.Get("limit")); limit > 0 { // the engine would also count tasks; a limit implies stopped containers
			q.Del("limit")
			q.Set("all", "1")
		}
	}
	if len(f) > 0 {
		q.Set("filters", f.Encode())
	} else {
		q.Del("filters")
	}
	if f.Encode() != sent {
		r = wire.WithQuery(r, q)
	}
	status, header, body, err := h.Engine.Fetch(r)
	var items []json.RawMessage
	if err != nil || status != http.StatusOK || json.Unmarshal(body, &items) != nil {
		return writeResult(w, status, header, body, err)
	}
	if noTasks {
		items = slices.DeleteFunc(items, isTask)
		if limit > 0 {
			items = items[:min(limit, len(items))]
		}
	}
	for i, item := range items {
		items[i] = h.translateListItem(r.Context(), item, networks)
	}
	body = slices.Concat([]byte("["), bytes.Join(toBytes(items), []byte(",")), []byte("]\n"))
	return engine.WriteResponse(w, status, header, body)
}

func toBytes(items []json.RawMessage) [][]byte {
	out := make([][]byte, len(items))
	for i, item := range items {
		out[i] = item
	}
	return out
}

// translateIsTask removes the filter "is-task", which in the engine applies to tasks of its own swarm mode. To list only
// tasks, it adds a filter for a label. The engine has no filter for containers without a label, so noTasks tells the
// caller to remove tasks from the list.
func translateIsTask(f wire.Filters) (noTasks bool) {
	if len(f["is-task"]) != 1 {
		return false // the engine returns an error
	}
	switch f["is-task"][0] { // the values that the engine accepts
	case "1", "true":
		f["label"] = append(f["label"], netopt.Task)
	case "0", "false":
		noTasks = true
	default:
		return false
	}
	delete(f, "is-task")
	return noTasks
}

func isTask(container json.RawMessage) bool {
	var c struct{ Labels map[string]string }
	return json.Unmarshal(container, &c) == nil && c.Labels[netopt.Task] != ""
}

const networkIDKey = `"NetworkID":"`

// translateListItem adds the ports on networks of the swarm to an item of a list of containers, and replaces the engine's
// names and IDs of these networks.
func (h *Handlers) translateListItem(ctx context.Context, item []byte, networks map[string]engine.MeshNetwork) []byte {
	var c struct {
		ID, State       string
		Ports           []json.RawMessage
		NetworkSettings networkSettings
	}
	if json.Unmarshal(item, &c) != nil {
		return item
	}
	var info portInfo
	ipv6, onMesh := c.NetworkSettings.onMesh(networks)
	if onMesh {
		info = h.ports.get(ctx, h.Engine, c.ID)
		if len(c.Ports) == 0 && (c.State == "running" || c.State == "paused") {
			item = wire.Splice(item, "Ports", func([]byte) []byte { return wire.Encoded(info.summary(ipv6)) })
		}
	}
	return wire.Splice(translateMode(item, networks), "NetworkSettings", func(settings []byte) []byte {
		return wire.Splice(settings, "Networks", func(list []byte) []byte { return translateNetworks(list, networks, info.published) })
	})
}
