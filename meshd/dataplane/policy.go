package dataplane

import (
	"fmt"
	"sync"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/nft/policyfilter"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/ebpf"
	"github.com/meshd/meshd/overlay/policy/enforce"
	"github.com/meshd/meshd/overlay/policy/lookups"
)

// PolicyConfig configures the enforcement of network policy.
type PolicyConfig struct {
	// StateDir holds state that must survive a restart of the machine.
	StateDir string
	Lookups  *lookups.Table
	// Record is as in enforce.Config.
	Record func(seen []enforce.Seen, lost uint64)
	// share is Share of enforce.Config.
	share func(policy.State)
}

// Policy enforces network policy with the filter that fits the data path.
type Policy struct {
	*enforce.Enforcer
	// programs is nil without eBPF.
	programs *ebpf.Filter
}

// Close releases the kernel's objects without removing any. p may be nil.
func (p *Policy) Close() error {
	if p == nil || p.programs == nil {
		return nil
	}
	return p.programs.Close()
}

// trials is how often the kernel is tested before it counts as unable to filter. The managers then stop this node's tasks that have a policy.
const trials = 3

// newPolicy returns a Policy that has no state yet.
func (cfg KernelConfig) newPolicy(o *overlay.Overlay, path Datapath, files *policyFiles) *Policy {
	p, log, table := &Policy{}, cfg.Overlay.Logger, cfg.Policy.Lookups
	c := enforce.Config{Overlay: o, Names: table.Names, Share: cfg.Policy.share, Save: files.save, Record: cfg.Policy.Record, Logger: log}
	c.BalancedInside, _, _ = chooseBalancer(cfg.Balancer.Balancer, path, lvs.Supported) // OpenBalancer reports the error
	supported := ebpf.Supported
	if path.Driver == overlay.DriverBridge {
		c.Filter, c.Watch, supported = table.Wrap(policyfilter.New(plan.ResolverPort)), policyfilter.Watch, policyfilter.CanEnforce
	} else {
		p.programs = ebpf.New(o, conntable.Limit(cfg.Balancer.Connections), log)
		p.programs.Containers = ContainersOf(o)
		c.Filter = table.Wrap(p.programs)
	}
	c.Inherited = func() bool { return !driverChanges(o, path.Driver) && (p.programs == nil || p.programs.Inherited()) }
	c.Supported = sync.OnceValue(func() error {
		err := supported()
		for attempt := 1; err != nil && attempt < trials; attempt++ {
			err = supported()
		}
		if err != nil {
			log.Warn("the kernel cannot enforce network policy, this node gets no tasks that have one", "error", err)
		}
		return err
	})
	p.Enforcer = enforce.New(c)
	return p
}

// openPolicy restores the policy of an earlier daemon, before the overlay takes over the containers. If that fails, the earlier filter
// stays in the kernel until a manager sends the state. Another driver would bypass that filter, so only then openPolicy fails.
func (cfg KernelConfig) openPolicy(o *overlay.Overlay, path Datapath) (*Policy, error) {
	files := newPolicyFiles(cfg.Overlay.RunDir, cfg.Policy.StateDir, cfg.Overlay.Logger)
	p := cfg.newPolicy(o, path, files)
	saved, err := files.load()
	if err == nil {
		err = p.Restore(saved)
	}
	if err == nil && enforce.Needed(enforce.LocalPart(saved)) {
		err = p.Supported()
	}
	if err != nil && driverChanges(o, path.Driver) {
		return p, fmt.Errorf("the data path %s cannot take over network policy, start meshd with the former --datapath: %w", path.Driver, err)
	}
	if err != nil {
		cfg.Overlay.Logger.Error("cannot restore network policy", "error", err)
	}
	return p, nil
}

// driverChanges reports whether the other driver carries the packets of containers.
func driverChanges(o *overlay.Overlay, driver overlay.Driver) bool {
	if len(o.Attachments()) == 0 {
		return false
	}
	return overlay.BridgeInUse() != (driver == overlay.DriverBridge)
}
