package compose

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// additions contains settings that Swarm supports but version 3.x does not. The functions apply
// them to the specs created by Docker's command.
type additions struct {
	services map[string]func(*swarm.ServiceSpec)
	networks map[string]func(*client.NetworkCreateOptions)
}

// additionKeys lists the service keys that become additions and that Docker's loader rejects.
var additionKeys = []string{"group_add", "dns_opt", "memswap_limit", "mem_swappiness"}

// handledKeys lists the service keys that become additions. Docker's loader accepts them, but its
// command ignores them.
var handledKeys = []string{"security_opt", "oom_score_adj", "tmpfs"}

func (r *stackConfig) addService(s types.ServiceConfig) error {
	privileges, err := r.privilegesOf(s)
	if err != nil {
		return err
	}
	scratch, ignored, err := tmpfsOf(s)
	if err != nil {
		return err
	}
	for _, key := range ignored {
		r.ignore(s.Name, key)
	}
	r.additions.services[s.Name] = func(spec *swarm.ServiceSpec) {
		c := spec.TaskTemplate.ContainerSpec
		c.Groups, c.OomScoreAdj, c.Privileges = s.GroupAdd, s.OomScoreAdj, privileges(c.Privileges)
		c.Mounts = append(c.Mounts, scratch...)
		addDetails(s, spec)
		if len(s.DNSOpts) > 0 {
			if c.DNSConfig == nil {
				c.DNSConfig = &swarm.DNSConfig{}
			}
			c.DNSConfig.Options = s.DNSOpts
		}
		if s.MemSwapLimit != 0 || s.MemSwappiness != 0 {
			if spec.TaskTemplate.Resources == nil {
				spec.TaskTemplate.Resources = &swarm.ResourceRequirements{}
			}
			spec.TaskTemplate.Resources.SwapBytes = swapOf(s)
			spec.TaskTemplate.Resources.MemorySwappiness = nonZero(int64(s.MemSwappiness))
		}
	}
	return nil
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

// privilegesOf converts security_opt.
func (r *stackConfig) privilegesOf(s types.ServiceConfig) (func(*swarm.Privileges) *swarm.Privileges, error) {
	p := swarm.Privileges{}
	for _, opt := range s.SecurityOpt {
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
			profile, err := r.profile(value)
			if err != nil {
				return nil, fmt.Errorf("services.%s.security_opt: %w", s.Name, err)
			}
			p.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: profile}
		default:
			return nil, errUnsupported(s.Name, "security_opt", opt)
		}
	}
	return func(have *swarm.Privileges) *swarm.Privileges {
		if len(s.SecurityOpt) == 0 {
			return have
		}
		if have != nil {
			p.CredentialSpec, p.SELinuxContext = have.CredentialSpec, have.SELinuxContext
		}
		return &p
	}, nil
}

// profile reads a seccomp profile. Its path is relative to the Compose file.
func (r *stackConfig) profile(file string) ([]byte, error) {
	file = within(r.source.dir, file)
	data, err := r.source.readNamed(file)
	if err != nil {
		return nil, err
	}
	text, err := input.DecodeText(file, data)
	if err == nil && !json.Valid(text) {
		err = fmt.Errorf("%s is not JSON", file)
	}
	return text, err
}

// tmpfsOf converts entries such as `/run` and `/run:size=64m,mode=1777` to mounts. It also
// returns the options that Swarm does not support.
func tmpfsOf(s types.ServiceConfig) (mounts []mount.Mount, ignored []string, _ error) {
	for i, entry := range s.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		if !path.IsAbs(target) {
			return nil, nil, fmt.Errorf("services.%s.tmpfs.%d: %w", s.Name, i, relativeTarget(target))
		}
		m := mount.Mount{Type: mount.TypeTmpfs, Target: target, TmpfsOptions: &mount.TmpfsOptions{}}
		for option := range strings.SplitSeq(options, ",") {
			known, err := tmpfsOption(&m, option)
			if err != nil {
				return nil, nil, fmt.Errorf("services.%s.tmpfs.%d: %s: %w", s.Name, i, option, err)
			}
			if !known {
				ignored = append(ignored, "tmpfs."+option)
			}
		}
		mounts = append(mounts, m)
	}
	return mounts, ignored, nil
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
