// Package containerspec translates a task into the options with which the engine creates its container. It does not call the engine.
package containerspec

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Plan contains everything that is needed to create a task's container.
type Plan struct {
	Create client.ContainerCreateOptions
	// Connect are the networks to add before the start, by engine network name. The first
	// network is in Create. Engines before severalNetworks accept only one there.
	Connect []Connection
	// LogLimit is as in protocol.Assignment.
	LogLimit int64
	// Directories are the volumes that the engine has to know, but must not mount; see label.InPlaceTarget.
	Directories []mount.Mount
}

// For returns the plan for a task's container.
func For(t agent.Task) (Plan, error) {
	if t.Task.Spec.ContainerSpec == nil {
		return Plan{}, errors.New("the task has no container spec")
	}
	spec, err := Expand(t)
	if err != nil {
		return Plan{}, err
	}
	host, err := hostConfig(t, spec)
	if err != nil {
		return Plan{}, err
	}
	p := Plan{LogLimit: t.LogLimit, Create: client.ContainerCreateOptions{
		Name:       agent.Name(t.Task, t.ServiceName),
		Config:     config(t, spec),
		HostConfig: host,
	}}
	if agent.MaySleep(t.Assignment) { // for the filters of prunes
		p.Create.Config.Labels[label.Idle] = t.Service.Labels[label.Idle]
	}
	p.forOneOff(t.Task.Labels)
	if err := p.network(t); err != nil {
		return Plan{}, err
	}
	p.forProject(t)
	p.separateDirectories()
	return p, nil
}

func config(t agent.Task, s swarm.ContainerSpec) *container.Config {
	c := &container.Config{
		Image: s.Image, Labels: labels(t), Env: append(slices.Clip(s.Env), resourceEnv(t.Task.GenericResources)...), Hostname: s.Hostname,
		User: s.User, WorkingDir: s.Dir, Tty: s.TTY, OpenStdin: s.OpenStdin,
		StopSignal: s.StopSignal, Healthcheck: s.Healthcheck,
	}
	if len(s.Command) > 0 {
		c.Entrypoint = s.Command
	}
	c.Cmd = s.Args // without a command, these are arguments for the image's entrypoint
	if s.StopGracePeriod != nil {
		seconds := int(math.Ceil(s.StopGracePeriod.Seconds()))
		c.StopTimeout = &seconds
	}
	return c
}

// resourceEnv returns environment variables with the generic resources that the task was
// assigned, as in Swarm: DOCKER_RESOURCE_GPU=uuid1,uuid2 or a number.
func resourceEnv(resources []swarm.GenericResource) []string {
	values := map[string][]string{}
	for _, r := range resources {
		switch {
		case r.NamedResourceSpec != nil:
			k := r.NamedResourceSpec.Kind
			values[k] = append(values[k], r.NamedResourceSpec.Value)
		case r.DiscreteResourceSpec != nil:
			k := r.DiscreteResourceSpec.Kind
			values[k] = append(values[k], strconv.FormatInt(r.DiscreteResourceSpec.Value, 10))
		}
	}
	var out []string
	for _, k := range slices.Sorted(maps.Keys(values)) {
		out = append(out, "DOCKER_RESOURCE_"+strings.ToUpper(k)+"="+strings.Join(values[k], ","))
	}
	return out
}

func hostConfig(t agent.Task, s swarm.ContainerSpec) (*container.HostConfig, error) {
	h := &container.HostConfig{
		Mounts: s.Mounts, ReadonlyRootfs: s.ReadOnly, Isolation: s.Isolation, Init: s.Init,
		GroupAdd: s.Groups, Sysctls: s.Sysctls, CapAdd: s.CapabilityAdd, CapDrop: s.CapabilityDrop,
		OomScoreAdj: int(s.OomScoreAdj), ExtraHosts: extraHosts(s.Hosts), SecurityOpt: securityOpts(s.Privileges),
		// The orchestrator decides whether a task is replaced.
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyDisabled},
		Resources:     resources(t.Task.Spec.Resources, s.Ulimits),
	}
	if d := t.Task.Spec.LogDriver; d != nil {
		h.LogConfig = container.LogConfig{Type: d.Name, Config: d.Options}
	}
	if d := s.DNSConfig; d != nil {
		h.DNS, h.DNSSearch, h.DNSOptions = d.Nameservers, d.Search, d.Options
	}
	if len(h.DNS) == 0 && onlyInternal(t) {
		h.DNS = gateways(t.Attachments[0].Network)
	}
	power, err := placement.PowerOf(&s)
	if err != nil {
		return nil, err
	}
	h.Privileged, h.DeviceRequests = power.Privileged, power.Requests
	ns := power.Namespaces
	h.PidMode, h.IpcMode, h.UTSMode = container.PidMode(ns["pid"]), container.IpcMode(ns["ipc"]), container.UTSMode(ns["uts"])
	h.CgroupnsMode, h.UsernsMode = container.CgroupnsMode(ns["cgroup"]), container.UsernsMode(ns["userns"])
	for _, d := range power.Devices {
		h.Devices = append(h.Devices, container.DeviceMapping{
			PathOnHost: d.Host, PathInContainer: d.Container, CgroupPermissions: d.Access,
		})
	}
	for _, m := range s.Mounts {
		switch m.Type {
		case mount.TypeCluster, mount.TypeNamedPipe:
			return nil, fmt.Errorf("mount %s: type %s is not supported", m.Target, m.Type)
		case mount.TypeBind, mount.TypeVolume, mount.TypeTmpfs, mount.TypeImage:
		}
	}
	return h, nil
}

// extraHosts converts lines of hosts(5) to the engine's format name:address.
func extraHosts(lines []string) []string {
	var out []string
	for _, l := range lines {
		fields := strings.Fields(l)
		for i := 1; i < len(fields); i++ {
			out = append(out, fields[i]+":"+fields[0])
		}
	}
	return out
}

func securityOpts(p *swarm.Privileges) []string {
	if p == nil {
		return nil
	}
	var out []string
	if p.NoNewPrivileges {
		out = append(out, "no-new-privileges=true")
	}
	if p.Seccomp != nil {
		switch p.Seccomp.Mode {
		case swarm.SeccompModeUnconfined:
			out = append(out, "seccomp=unconfined")
		case swarm.SeccompModeCustom:
			out = append(out, "seccomp="+string(p.Seccomp.Profile))
		case swarm.SeccompModeDefault:
		}
	}
	if p.AppArmor != nil && p.AppArmor.Mode == swarm.AppArmorModeDisabled {
		out = append(out, "apparmor=unconfined")
	}
	return append(out, selinuxOpts(p.SELinuxContext)...)
}

func selinuxOpts(s *swarm.SELinuxContext) []string {
	if s == nil {
		return nil
	}
	if s.Disable {
		return []string{"label=disable"}
	}
	var out []string
	for _, kv := range [][2]string{{"user", s.User}, {"role", s.Role}, {"type", s.Type}, {"level", s.Level}} {
		if kv[1] != "" {
			out = append(out, "label="+kv[0]+":"+kv[1])
		}
	}
	return out
}

func resources(req *swarm.ResourceRequirements, ulimits []*container.Ulimit) container.Resources {
	r := container.Resources{Ulimits: ulimits}
	if req == nil {
		return r
	}
	if l := req.Limits; l != nil {
		r.Memory = l.MemoryBytes
		r.NanoCPUs = l.NanoCPUs
		if l.Pids > 0 {
			r.PidsLimit = &l.Pids
		}
	}
	// The engine rejects a reservation above the limit, and a very low one. The scheduler has
	// already taken the reservation into account.
	if v := req.Reservations; v != nil && v.MemoryBytes >= limits.EngineMemory && (r.Memory == 0 || v.MemoryBytes <= r.Memory) {
		r.MemoryReservation = v.MemoryBytes
	}
	if req.SwapBytes != nil && r.Memory > 0 {
		r.MemorySwap = *req.SwapBytes
		if *req.SwapBytes >= 0 {
			r.MemorySwap += r.Memory // the engine expects the sum of memory and swap
		}
	}
	r.MemorySwappiness = req.MemorySwappiness
	return r
}

// labels returns the labels of a task's container. Labels of the system override those of the
// user.
func labels(t agent.Task) map[string]string {
	out := map[string]string{}
	maps.Copy(out, t.Task.Spec.ContainerSpec.Labels)
	delete(out, label.Files) // a reload could not update it
	maps.Copy(out, t.Task.Labels)
	maps.Copy(out, map[string]string{
		netopt.Task:             t.Task.ID,
		engine.LabelTask:        "",
		engine.LabelTaskID:      t.Task.ID,
		engine.LabelTaskName:    agent.Name(t.Task, t.ServiceName),
		engine.LabelNodeID:      t.Task.NodeID,
		engine.LabelServiceID:   t.Task.ServiceID,
		engine.LabelServiceName: t.ServiceName,
	})
	return out
}

// forOneOff lets the input of a one-off command end with that of its client, and gives its terminal the client's size from the start.
func (p *Plan) forOneOff(taskLabels map[string]string) {
	if value := taskLabels[label.OneOff]; value != "" {
		p.Create.Config.StdinOnce = true
		size := &p.Create.HostConfig.ConsoleSize
		_, _ = fmt.Sscanf(value, "%dx%d", &size[1], &size[0]) // a manager has written it
	}
}

// onlyInternal reports whether a task has no way out of its networks. The engine's DNS server runs
// in every container and forwards queries to a resolver on the host's loopback interface from the
// host, so that they would carry data out. If it forwards them to ours, they are refused.
func onlyInternal(t agent.Task) bool {
	return len(t.Attachments) > 1 && !t.HasGateway && !t.OnBridge() &&
		!slices.ContainsFunc(t.Attachments[1:], func(a agent.Attachment) bool { return !a.Network.Internal })
}

// gateways returns the addresses of the mesh network at which the node's DNS server listens.
func gateways(mesh protocol.Network) []netip.Addr {
	var out []netip.Addr
	for _, s := range mesh.Subnets {
		out = append(out, s.Gateway)
	}
	return out
}
