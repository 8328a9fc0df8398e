package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/sys/capability"
	"github.com/moby/sys/signal"

	"github.com/meshd/meshd/meshd/api/fault"
)

// This file checks what every engine rejects when it creates or starts a container. The API returns the error
// earlier, because all tasks of the service would fail. See findViolations.

// maxHostname is the maximum length of a hostname in Linux (sethostname(2)).
const maxHostname = 64

// localVolume matches the volume names that the driver "local" accepts.
var localVolume = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// rlimits are the names of the limits in setrlimit(2), without RLIMIT_.
var rlimits = []string{"as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss", "rtprio", "rttime", "sigpending", "stack"}

func processViolations(c *swarm.ContainerSpec) (out violations) {
	for i, e := range c.Env {
		if e == "" || e[0] == '=' {
			out.add(cause{rule: "variable", value: e}, fault.Invalid("ContainerSpec: Env: variable %d has no name", i+1))
		}
	}
	if c.Dir != "" && !path.IsAbs(c.Dir) {
		out.add(cause{rule: "directory", value: c.Dir},
			fault.Invalid("ContainerSpec: Dir: the working directory %q must be an absolute path", c.Dir))
	}
	if len(c.Command) == 1 && c.Command[0] == "" && len(c.Args) == 0 {
		out.add(cause{rule: "empty command"},
			fault.Invalid("ContainerSpec: Command: an empty command removes that of the image and requires Args"))
	}
	if len(c.Hostname) > maxHostname && !strings.Contains(c.Hostname, "{{") {
		out.add(cause{rule: "hostname", value: c.Hostname},
			fault.Invalid("ContainerSpec: Hostname %q is longer than %d characters", c.Hostname, maxHostname))
	}
	if c.StopSignal != "" {
		if _, err := signal.ParseSignal(c.StopSignal); err != nil {
			out.add(cause{rule: "signal", value: c.StopSignal}, fault.Invalid("ContainerSpec: StopSignal: %v", err))
		}
	}
	for _, name := range c.CapabilityAdd {
		out.add(cause{rule: "added capability", value: name}, validateCapability("CapabilityAdd", name))
	}
	for _, name := range c.CapabilityDrop {
		out.add(cause{rule: "dropped capability", value: name}, validateCapability("CapabilityDrop", name))
	}
	return out
}

func validateCapability(field, name string) error {
	short := strings.TrimPrefix(strings.ToLower(name), "cap_")
	known := func(c capability.Cap) bool { return c.String() == short }
	if short != "all" && !slices.ContainsFunc(capability.ListKnown(), known) {
		return fault.Invalid("ContainerSpec: %s: unknown capability: %q", field, name)
	}
	return nil
}

// validateTest checks the command of a health check. The engine never runs an invalid command, and the task would
// stay in the state starting.
func validateTest(test []string) error {
	if len(test) == 0 {
		return nil // the health check of the image applies
	}
	switch test[0] {
	case "NONE":
		return nil
	case "CMD", "CMD-SHELL":
		if len(test) > 1 {
			return nil
		}
		return fault.Invalid("ContainerSpec: Test in Healthcheck: %s needs a command", test[0])
	}
	return fault.Invalid("ContainerSpec: Test in Healthcheck: the first element must be NONE, CMD or CMD-SHELL, not %q", test[0])
}

func validateUlimit(u *container.Ulimit) error {
	if !slices.Contains(rlimits, strings.ToLower(u.Name)) {
		return fault.Invalid("ContainerSpec: Ulimits: unknown limit %q; must be one of %s", u.Name, strings.Join(rlimits, ", "))
	}
	return nil
}

// validateMountOptions checks a mount whose templates have been expanded. It returns the first violation.
func validateMountOptions(m mount.Mount) (cause, error) {
	if path.Clean(m.Target) == "/" {
		return cause{rule: "mount at the root", at: m.Target},
			fault.Invalid("invalid mount target %q: it must not be the root of the container", m.Target)
	}
	if o := m.BindOptions; o != nil && o.Propagation != "" && !slices.Contains(mount.Propagations, o.Propagation) {
		return cause{"propagation", m.Target, o.Propagation},
			fault.Invalid("mount %s: invalid MountPropagation: %q", m.Target, o.Propagation)
	}
	if o := m.TmpfsOptions; o != nil && o.SizeBytes < 0 {
		return cause{"tmpfs size", m.Target, o.SizeBytes},
			fault.Invalid("mount %s: SizeBytes %d must not be negative", m.Target, o.SizeBytes)
	}
	if m.Type != mount.TypeVolume {
		return cause{}, nil
	}
	driver := ""
	if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
		driver = o.DriverConfig.Name
	}
	switch {
	case path.IsAbs(m.Source):
		const text = "invalid volume mount source, must not be an absolute path: %s; to mount a directory of the node, use type bind"
		return cause{rule: "path as a volume", value: m.Source}, fault.Invalid(text, m.Source)
	case m.Source == "" && m.ReadOnly:
		return cause{rule: "read-only anonymous volume", at: m.Target},
			fault.Invalid("mount %s: a volume without a name (Source) cannot be read-only", m.Target)
	case m.Source != "" && driver == "local" && !localVolume.MatchString(m.Source):
		const text = "mount %s: invalid name %q for a local volume: it must have at least two characters, begin with a letter or digit, " +
			"and contain only letters, digits and _.-"
		return cause{"volume name", m.Target, m.Source}, fault.Invalid(text, m.Target, m.Source)
	}
	return cause{}, nil
}
