package spec

import (
	"cmp"
	"net/netip"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// minCertExpiry is the minimum lifetime of node certificates. Nodes renew them after half of it.
const minCertExpiry = time.Hour

// ValidateSwarm checks the spec of a swarm, except for the task defaults. See ValidateTaskDefaults.
func ValidateSwarm(s swarm.Spec) error {
	ticks := s.Raft
	switch {
	case s.Name != "" && s.Name != "default":
		return fault.Invalid("invalid Name %q: swarm spec must be named \"default\"", s.Name)
	case s.CAConfig.NodeCertExpiry != 0 && s.CAConfig.NodeCertExpiry < minCertExpiry:
		return fault.Invalid("minimum certificate expiry time is: %v", minCertExpiry)
	case s.Dispatcher.HeartbeatPeriod < 0:
		return fault.Invalid("heartbeat time period cannot be a negative duration")
	case ticks.ElectionTick < 0, ticks.HeartbeatTick < 0, ticks.ElectionTick != 0 && ticks.ElectionTick <= ticks.HeartbeatTick:
		return fault.Invalid("election tick must be greater than heartbeat tick, and neither may be negative")
	}
	if err := CheckLabels("Labels", s.Labels); err != nil {
		return err
	}
	if err := checkCounts(count{"CAConfig: ExternalCAs", len(s.CAConfig.ExternalCAs), limits.Addresses}); err != nil {
		return err
	}
	if err := label.OnCluster.Check(s.Labels); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := volumes.CheckSwarmLabel(s.Labels); err != nil {
		return err
	}
	if err := validateHTTP(s.Labels); err != nil {
		return err
	}
	if err := limits.CheckSwarm(s); err != nil {
		return fault.Invalid("%v", err)
	}
	return admission.CheckExternalCAs(s.CAConfig.ExternalCAs)
}

// ValidateTaskDefaults checks the default log driver of tasks.
func ValidateTaskDefaults(d swarm.TaskDefaults) error {
	if d.LogDriver == nil {
		return nil
	}
	var t textChecker
	t.checkDriver("TaskDefaults: LogDriver", d.LogDriver)
	if size := len(d.LogDriver.Name) + sizeOfMap(d.LogDriver.Options); size > limits.LogDriver {
		const text = "TaskDefaults: LogDriver takes %d bytes, at most %d are allowed because nodes get it with every task"
		t.add(cause{rule: "log driver size", value: size}, fault.Invalid(text, size, limits.LogDriver))
	}
	return t.join()
}

// ValidateInit checks a request for a new swarm.
func ValidateInit(r swarm.InitRequest) error {
	if r.DataPathPort != 0 && (r.DataPathPort < 1024 || r.DataPathPort > 49151) {
		return fault.Invalid("Datapath port number is not in valid range (1024-49151) : %d", r.DataPathPort)
	}
	if err := validatePools(r.DefaultAddrPool, r.SubnetSize); err != nil {
		return err
	}
	if err := validateAvailability(r.Availability); err != nil {
		return err
	}
	if err := cmp.Or(ValidateSwarm(r.Spec), ValidateTaskDefaults(r.Spec.TaskDefaults), netpolicy.CheckSwarmLabels(r.Spec.Labels)); err != nil {
		return err
	}
	if r.ListenAddr == "" {
		return fault.Invalid("invalid ListenAddr %q: must be an IP address or a network interface, such as 0.0.0.0:2377", r.ListenAddr)
	}
	return nil
}

// maxSubnetBits is the maximum prefix length of an IPv4 subnet that has addresses for tasks.
const maxSubnetBits = 32 - minHostBits

// validatePools checks the address pools for subnets of networks, and the prefix length of these subnets.
func validatePools(pools []netip.Prefix, size uint32) error {
	if err := checkCounts(count{"default-addr-pool", len(pools), limits.Pools}); err != nil {
		return err
	}
	if size > maxSubnetBits {
		return fault.Invalid("invalid default-addr-pool-mask-length %d: a subnet of that size has no addresses for tasks; the maximum is %d", size, maxSubnetBits)
	}
	for i, p := range pools {
		switch {
		case !p.IsValid():
			return fault.Invalid("invalid default-addr-pool: it is empty")
		case p != p.Masked():
			return fault.Invalid("invalid default-addr-pool %s: it should be %s", p, p.Masked())
		case p.Bits() == 0, p.Addr().IsMulticast(), p.Addr().IsLoopback(), p.Addr().IsLinkLocalUnicast():
			return fault.Invalid("invalid default-addr-pool %s: its addresses cannot be used for networks", p)
		case p.Addr().Is4() && p.Bits() > maxSubnetBits, p.Addr().Is6() && p.Bits() > ipam.IPv6Size:
			return fault.Invalid("invalid default-addr-pool %s: it is too small for a network", p)
		case p.Addr().Is4() && size != 0 && int(size) < p.Bits():
			return fault.Invalid("invalid default-addr-pool %s: default-addr-pool-mask-length %d does not fit in the pool", p, size)
		}
		for _, o := range pools[:i] {
			if p.Overlaps(o) {
				return fault.Invalid("invalid default-addr-pool %s: it overlaps with pool %s", p, o)
			}
		}
	}
	return nil
}

// ValidateJoin checks a request to join a swarm.
func ValidateJoin(r swarm.JoinRequest) error {
	switch {
	case r.ListenAddr == "":
		return fault.Invalid("invalid ListenAddr: must be provided")
	case len(r.RemoteAddrs) == 0:
		return fault.Invalid("at least 1 RemoteAddr is required to join")
	case r.JoinToken == "":
		return fault.Invalid("A valid join token is necessary to join this cluster: \"meshctl swarm join-token worker\" on a manager prints one")
	}
	if err := checkCounts(count{"RemoteAddrs", len(r.RemoteAddrs), limits.Addresses}); err != nil {
		return err
	}
	for _, addr := range r.RemoteAddrs {
		if addr == "" || strings.ContainsAny(addr, " \t\r\n/@?#") {
			return fault.Invalid("invalid RemoteAddr %q: it must be a host name or an address, and may have a port", addr)
		}
	}
	return validateAvailability(r.Availability)
}
