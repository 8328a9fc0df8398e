package containerspec

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// requirement is a field that the engine supports from a certain API version on. Older engines
// silently ignore it.
type requirement struct {
	used  bool
	field string
	api   string
}

// requirements returns the fields of a container that need a certain API version.
// BindOptions.ReadOnlyNonRecursive is not among them, because it asks for the behavior of older
// engines.
func requirements(p Plan) []requirement {
	var out []requirement
	for _, e := range p.Endpoints() {
		out = append(out, requirement{e.DriverOpts[netopt.Sysctls] != "", "network option " + netopt.Sysctls, "1.46"})
	}
	h := p.Create.HostConfig
	for _, m := range h.Mounts {
		out = append(out, mountRequirements(m)...)
	}
	return out
}

func mountRequirements(m mount.Mount) []requirement {
	at := "mount " + m.Target + ": "
	out := []requirement{{m.Type == mount.TypeImage, at + "Type image", "1.48"}}
	if o := m.BindOptions; o != nil {
		out = append(out,
			requirement{o.CreateMountpoint, at + "BindOptions.CreateMountpoint", "1.42"},
			requirement{o.ReadOnlyForceRecursive, at + "BindOptions.ReadOnlyForceRecursive", "1.44"})
	}
	if o := m.VolumeOptions; o != nil {
		out = append(out, requirement{o.Subpath != "", at + "VolumeOptions.Subpath", "1.45"})
	}
	if o := m.TmpfsOptions; o != nil {
		out = append(out, requirement{len(o.Options) > 0, at + "TmpfsOptions.Options", "1.46"})
	}
	return out
}

// checkRequirements returns an error if an engine with this API version would ignore a field that is
// used.
func checkRequirements(requirements []requirement, version string) error {
	for _, n := range requirements {
		if n.used && versions.LessThan(version, n.api) {
			return fmt.Errorf("%s needs an engine with API %s or later; this node's has %s: upgrade it, or keep the task off it with a constraint",
				n.field, n.api, version)
		}
	}
	return nil
}

// Check returns an error if the node does not allow the container or its engine does not support it. It asks for the engine's API
// version only if that matters.
func (p Plan) Check(ctx context.Context, allowPrivileged bool, apiVersion func(context.Context) (string, error)) error {
	h := p.Create.HostConfig
	shares := h.PidMode.IsHost() || h.IpcMode.IsHost() || h.UTSMode.IsHost() || h.CgroupnsMode.IsHost() || h.UsernsMode.IsHost()
	if (h.Privileged || shares || len(h.Devices)+len(h.DeviceRequests) > 0) && !allowPrivileged {
		return fmt.Errorf("this node does not allow tasks with %s or %s; start its meshd with --allow-privileged", label.Privileged, label.Devices)
	}
	needed := requirements(p)
	if !slices.ContainsFunc(needed, func(n requirement) bool { return n.used }) {
		return nil
	}
	version, err := apiVersion(ctx)
	if err != nil {
		return err
	}
	return checkRequirements(needed, version)
}
