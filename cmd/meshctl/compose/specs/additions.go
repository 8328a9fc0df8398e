package specs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// complete adds the settings that Swarm supports, and that Docker's library does not convert. An error continues the path after the
// service's name.
func (c *conversion) complete(name string, spec *swarm.ServiceSpec) error {
	more, container := c.project.Services[name], spec.TaskTemplate.ContainerSpec
	container.Groups = more.GroupAdd
	if len(more.DNSOpts) > 0 {
		container.DNSConfig = cmp.Or(container.DNSConfig, &swarm.DNSConfig{})
		container.DNSConfig.Options = more.DNSOpts
	}
	spec.TaskTemplate.Resources.SwapBytes = swapOf(more)
	spec.TaskTemplate.Resources.MemorySwappiness = nonZero(int64(more.MemSwappiness))
	for i, v := range more.Volumes {
		addMountOptions(v, &container.Mounts[i])
	}
	for _, port := range more.Ports {
		if port.Name != "" {
			namePort(port, spec.EndpointSpec.Ports)
		}
	}
	return cmp.Or(c.addPrivileges(name, container.Privileges), c.addTmpfs(name, container))
}

func namePort(written types.ServicePortConfig, ports []swarm.PortConfig) {
	for i, p := range ports {
		if p.TargetPort == written.Target && fmt.Sprint(p.PublishedPort) == cmp.Or(written.Published, "0") &&
			cmp.Or(string(p.Protocol), "tcp") == cmp.Or(written.Protocol, "tcp") {
			ports[i].Name = written.Name
		}
	}
}

func addMountOptions(v types.ServiceVolumeConfig, m *mount.Mount) {
	if v.Tmpfs != nil && m.TmpfsOptions != nil {
		m.TmpfsOptions.Mode = fs.FileMode(v.Tmpfs.Mode)
	}
	if v.Volume != nil && m.VolumeOptions != nil && len(v.Volume.Labels) > 0 {
		labels := maps.Clone(map[string]string(v.Volume.Labels))
		maps.Copy(labels, m.VolumeOptions.Labels)
		m.VolumeOptions.Labels = labels
	}
	if v.Bind == nil || v.Bind.Recursive == "" {
		return
	}
	if m.BindOptions == nil {
		m.BindOptions = &mount.BindOptions{}
	}
	switch v.Bind.Recursive { // like docker's --mount bind-recursive
	case "disabled":
		m.BindOptions.NonRecursive = true
	case "writable":
		m.BindOptions.ReadOnlyNonRecursive = true
	case "readonly":
		m.BindOptions.ReadOnlyForceRecursive = true
	}
}

// nonZero returns a pointer to n, or nil if n is zero, which means that the key is missing.
func nonZero(n int64) *int64 {
	if n == 0 {
		return nil
	}
	return &n
}

// swapOf returns the swap size. Compose's memswap_limit is the sum of memory and swap.
func swapOf(s types.ServiceConfig) *int64 {
	limit := s.MemLimit
	if s.Deploy != nil && s.Deploy.Resources.Limits != nil && limit == 0 {
		limit = s.Deploy.Resources.Limits.MemoryBytes
	}
	if s.MemSwapLimit > 0 {
		return new(int64(max(0, s.MemSwapLimit-limit)))
	}
	return nonZero(int64(s.MemSwapLimit))
}

// addPrivileges converts security_opt.
func (c *conversion) addPrivileges(name string, p *swarm.Privileges) error {
	for _, opt := range c.Services[name].SecurityOpt {
		key, value, _ := strings.Cut(strings.Replace(opt, ":", "=", 1), "=")
		switch {
		case key == "no-new-privileges" && value != "false":
			p.NoNewPrivileges = true
		case key == "no-new-privileges":
		case key == "apparmor" && value == "unconfined":
			p.AppArmor = &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled}
		case key == "seccomp" && value == "unconfined":
			p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeUnconfined}
		case key == "seccomp":
			profile, err := c.profile(value)
			if err != nil {
				return fmt.Errorf(".security_opt: %w", err)
			}
			p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: profile}
		default:
			return fmt.Errorf(".security_opt: Swarm does not support %s", opt)
		}
	}
	return nil
}

// profile reads a seccomp profile.
func (c *conversion) profile(file string) ([]byte, error) {
	data, err := c.read(file)
	if err != nil {
		return nil, err
	}
	text, err := input.DecodeText(file, data)
	if err == nil && !json.Valid(text) {
		err = fmt.Errorf("%s is not JSON", file)
	}
	return text, err
}

// addTmpfs converts entries such as `/run` and `/run:size=64m,mode=1777` to mounts.
func (c *conversion) addTmpfs(name string, container *swarm.ContainerSpec) error {
	for i, entry := range c.Services[name].Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		if !path.IsAbs(target) {
			return fmt.Errorf(".tmpfs.%d: %w", i, relativeTarget(target))
		}
		m := mount.Mount{Type: mount.TypeTmpfs, Target: target, TmpfsOptions: &mount.TmpfsOptions{}}
		for option := range strings.SplitSeq(options, ",") {
			known, err := tmpfsOption(&m, option)
			if err != nil {
				return fmt.Errorf(".tmpfs.%d: %s: %w", i, option, err)
			}
			if !known {
				c.ignore(name, "tmpfs."+option)
			}
		}
		container.Mounts = append(container.Mounts, m)
	}
	return nil
}

func tmpfsOption(m *mount.Mount, option string) (known bool, err error) {
	key, value, _ := strings.Cut(option, "=")
	switch key {
	case "", "rw", "noexec", "nosuid", "nodev": // defaults of a mount
	case "ro":
		m.ReadOnly = true
	case "exec":
		m.TmpfsOptions.Options = append(m.TmpfsOptions.Options, []string{key})
	case "size":
		m.TmpfsOptions.SizeBytes, err = units.RAMInBytes(value)
	case "mode":
		var mode uint64
		mode, err = strconv.ParseUint(value, 8, 32)
		m.TmpfsOptions.Mode = fs.FileMode(mode)
	default:
		return false, nil
	}
	return true, err
}
