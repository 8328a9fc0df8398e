package system

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// ping responds even if the engine does not. Clients give up without a response, and requests for the swarm work
// without the engine.
func (h *Handlers) ping(w http.ResponseWriter, r *http.Request) error {
	header := w.Header()
	header.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	header.Set("Pragma", "no-cache")
	if builder := h.Engine.Ping(r.Context()); builder != "" {
		header.Set("Builder-Version", builder)
	}
	h.Engine.SetHeaders(header)
	header.Set("Swarm", h.swarmHeader())
	header.Set("Content-Type", "text/plain; charset=utf-8")
	if r.Method == http.MethodHead {
		header.Set("Content-Length", "0")
		return nil
	}
	header.Set("Content-Length", "2")
	_, _ = io.WriteString(w, "OK")
	return nil
}

func (h *Handlers) swarmHeader() string {
	st := h.Node.Status()
	if st.State != swarm.LocalNodeStateActive {
		return string(cmp.Or(st.State, swarm.LocalNodeStateInactive))
	}
	if _, ok := h.Node.Manager(); ok {
		return "active/manager"
	}
	return "active/worker"
}

func (h *Handlers) getVersion(w http.ResponseWriter, r *http.Request) error {
	version := map[string]any{}
	_, _, err := h.Engine.AskVersions(r.Context())
	if err == nil {
		err = h.Engine.Get(r.Context(), "/version", &version)
	}
	if err != nil {
		// Clients need the version before any request for the swarm, which works without the engine.
		version = map[string]any{"Version": h.Version, "Os": runtime.GOOS, "Arch": runtime.GOARCH, "GoVersion": runtime.Version()}
	}
	h.Engine.SetHeaders(w.Header())
	high, low := h.Engine.Offered()
	version["ApiVersion"], version["MinAPIVersion"] = high.String(), low.String()
	components, _ := version["Components"].([]any)
	version["Components"] = append(components, system.ComponentVersion{
		Name: report.Component, Version: h.Version,
		Details: map[string]string{
			"ApiVersion": high.String(), "MinAPIVersion": low.String(),
			"Os": runtime.GOOS, "Arch": runtime.GOARCH, "GoVersion": runtime.Version(),
			report.DockerSocket: strconv.FormatBool(h.Host != nil && h.Host.HasDockerSocket()),
		},
	})
	wire.Reply(w, http.StatusOK, version)
	return nil
}

func (h *Handlers) info(w http.ResponseWriter, r *http.Request) error {
	info := map[string]json.RawMessage{}
	if err := h.Engine.Get(r.Context(), h.Engine.VersionPrefix(r.Context())+"/info", &info); err != nil {
		info = h.infoWithoutEngine(err)
	}
	swarmInfo := h.swarmInfo(r.Context())
	if access.UserOf(r.Context()).Restricted() {
		limitInfo(info, &swarmInfo)
	}
	body, err := json.Marshal(swarmInfo)
	if err != nil {
		return err
	}
	info["Swarm"] = body
	if err := addWarnings(info, swarmInfo.Warnings); err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, info)
	return nil
}

// publicInfo are the fields of the engine's information that all users get. Those about proxies and registries may have passwords.
var publicInfo = []string{
	"ID", "Name", "ServerVersion", "OSType", "OSVersion", "OperatingSystem", "KernelVersion", "Architecture", "NCPU", "MemTotal", "SystemTime",
	"Driver", "DriverStatus", "LoggingDriver", "CgroupDriver", "CgroupVersion", "Plugins", "SecurityOptions", "IndexServerAddress",
	"MemoryLimit", "SwapLimit", "CpuCfsPeriod", "CpuCfsQuota", "CPUShares", "CPUSet", "PidsLimit", "OomKillDisable", "IPv4Forwarding",
}

// limitInfo removes what is only for admins. The labels of the swarm and the warnings name stacks and outside services.
func limitInfo(info map[string]json.RawMessage, s *swarm.Info) {
	maps.DeleteFunc(info, func(field string, _ json.RawMessage) bool { return !slices.Contains(publicInfo, field) })
	s.Warnings = nil
	if c := s.Cluster; c != nil {
		c.Spec.Labels, c.Spec.CAConfig.ExternalCAs, c.Spec.TaskDefaults = map[string]string{}, nil, swarm.TaskDefaults{}
	}
}

// addWarnings adds warnings to those of the engine. Clients do not print the warnings in the Swarm object.
func addWarnings(info map[string]json.RawMessage, warnings []string) error {
	if len(warnings) == 0 {
		return nil
	}
	var all []string
	_ = json.Unmarshal(info["Warnings"], &all) // the engine may have no warnings
	for _, w := range warnings {
		all = append(all, "WARNING: "+w)
	}
	body, err := json.Marshal(all)
	info["Warnings"] = body
	return err
}

// infoWithoutEngine returns the fields that clients need at least. cause is the error of the request to the engine.
func (h *Handlers) infoWithoutEngine(cause error) map[string]json.RawMessage {
	name, _ := os.Hostname()
	out := map[string]json.RawMessage{}
	for k, v := range map[string]any{
		"Name": name, "ServerVersion": h.Version, "OSType": runtime.GOOS, "NCPU": runtime.NumCPU(),
		"Warnings": []string{"WARNING: " + cause.Error()},
	} {
		out[k], _ = json.Marshal(v) // plain values always encode
	}
	return out
}

// swarmInfo returns the Swarm object of /info. It contains what this node knows, even if the managers have no quorum.
func (h *Handlers) swarmInfo(ctx context.Context) swarm.Info {
	c, manager := h.Node.Manager() // waits for a node that has just started
	st := h.Node.Status()
	out := swarm.Info{
		NodeID: st.NodeID, NodeAddr: st.NodeAddr, Error: st.Error, Warnings: slices.Clone(st.Warnings),
		LocalNodeState: cmp.Or(st.State, swarm.LocalNodeStateInactive),
		RemoteManagers: slices.Clone(st.Managers),
	}
	slices.SortStableFunc(out.RemoteManagers, func(a, b swarm.Peer) int {
		// This node comes first, because "docker swarm join-token" prints the first address.
		if (a.NodeID == st.NodeID) != (b.NodeID == st.NodeID) {
			if a.NodeID == st.NodeID {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	if !manager {
		return out
	}
	out.ControlAvailable = true
	if err := member.CatchUp(ctx, c); err != nil && out.Error == "" {
		out.Error = fault.Of(err).Text
	}
	maxNodes := 0
	c.Store().View(func(v *store.View) {
		out.Nodes, maxNodes = v.NodeCount(), limits.Nodes(v.Cluster())
		for _, n := range v.Nodes() {
			if n.Spec.Role == swarm.NodeRoleManager {
				out.Managers++
			}
		}
		if cl := v.Cluster(); cl != nil {
			info := view.Swarm(cl).ClusterInfo
			out.Cluster = &info
			out.Warnings = append(out.Warnings, admission.SpecWarnings(cl.Spec)...)
			out.Warnings = append(out.Warnings, lint.Warnings(lint.Object(cl))...)
		}
	})
	if problem, advice := checks.Managers(out.Managers); problem != "" {
		out.Warnings = append(out.Warnings, problem+"; "+advice)
	}
	if problem, advice := checks.Nodes(out.Nodes, maxNodes); problem != "" {
		out.Warnings = append(out.Warnings, problem+"; "+advice)
	}
	return out
}
