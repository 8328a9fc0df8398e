package runner

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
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
func requirements(p plan) []requirement {
	var out []requirement
	for _, e := range p.endpoints() {
		out = append(out, requirement{e.DriverOpts[optSysctls] != "", "network option " + optSysctls, "1.46"})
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
		if n.used && older(version, n.api) {
			return fmt.Errorf("%s needs an engine with API %s or later; this node's has %s: upgrade it, or keep the task off it with a constraint",
				n.field, n.api, version)
		}
	}
	return nil
}

func older(version, than string) bool {
	a, b := numbers(version), numbers(than)
	return a[0] < b[0] || a[0] == b[0] && a[1] < b[1]
}

func numbers(version string) (out [2]int) {
	major, minor, _ := strings.Cut(version, ".")
	out[0], _ = strconv.Atoi(major)
	out[1], _ = strconv.Atoi(minor)
	return out
}
