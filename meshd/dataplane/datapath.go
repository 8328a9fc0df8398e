package dataplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/ipvs/nat"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/multicast"
	"github.com/meshd/meshd/overlay/nft/policyfilter"
)

// Datapath describes how this node carries packets.
type Datapath struct {
	Driver overlay.Driver
	// Why explains to users why Driver was chosen.
	Why string
	// Admit reports whether published ports obey the host's firewall rules for its own ports.
	Admit bool
	// Direct reports whether this node accepts packets from nodes on the same link without VXLAN.
	Direct bool
	// LostEBPF reports that the node has had eBPF, and that nobody has asked for the driver without it.
	LostEBPF bool
}

// String returns a description for users.
func (d Datapath) String() string { return fmt.Sprintf("%s: %s", d.Driver, d.Why) }

// Kernel has the parts of the data plane that depend on what the kernel supports.
type Kernel struct {
	Overlay  *overlay.Overlay
	Balancer *Balancer
	Policy   *Policy
	Path     Datapath

	relay  *multicast.Client
	limits *overlimit.Counter
}

// KernelConfig configures OpenKernel.
type KernelConfig struct {
	// Overlay.Driver is auto if it is empty.
	Overlay  overlay.Config
	Balancer BalancerConfig
	Policy   PolicyConfig
	// BypassFirewall lets published ports ignore the host's packet filter.
	BypassFirewall bool
	// HadEBPF is a file that exists once the node has run with eBPF. It is optional.
	HadEBPF string
}

// OpenKernel opens the overlay, the load balancer and the filter that fit the kernel, and takes over the state that an earlier process left.
//
// Verifying the eBPF programs takes most of the startup time, and a trial would repeat it. So they are loaded directly, and the trial
// follows only if that fails. A node that works without eBPF starts with the trial, since a failed attempt would interrupt its traffic.
func OpenKernel(cfg KernelConfig) (k Kernel, err error) {
	if auto := cmp.Or(cfg.Overlay.Driver, overlay.DriverAuto) == overlay.DriverAuto; auto && !overlay.BridgeInUse() {
		k, _ = cfg.open(overlay.DriverEBPF, overlay.WhyEBPF) // the second attempt tells why this one failed
	}
	if k.Overlay == nil {
		driver, why, err := overlay.Choose(cfg.Overlay.Driver, ebpf.Supported)
		if err != nil {
			return k, fmt.Errorf("open the overlay data plane: %w", err)
		}
		if k, err = cfg.open(driver, why); err != nil {
			return k, err
		}
	}
	k.Path.log(cfg.Overlay.Logger, cfg.BypassFirewall)
	k.Path.LostEBPF = cfg.noteDriver(k.Path.Driver)
	return k, nil
}

// noteDriver updates the file HadEBPF, and reports whether the node has lost eBPF. It ignores errors, since the file only causes a problem.
func (cfg KernelConfig) noteDriver(driver overlay.Driver) (lost bool) {
	_, err := os.Stat(cfg.HadEBPF)
	had := err == nil
	switch {
	case cfg.HadEBPF == "":
	case driver != overlay.DriverBridge && !had:
		_ = durable.WriteFile(cfg.HadEBPF, nil)
	case cfg.Overlay.Driver == overlay.DriverBridge:
		_ = os.Remove(cfg.HadEBPF)
	default:
		return had && driver == overlay.DriverBridge
	}
	return false
}

func (cfg KernelConfig) open(driver overlay.Driver, why string) (Kernel, error) {
	path := Datapath{Driver: driver, Why: why}
	if driver != overlay.DriverBridge {
		path.Direct, path.Admit = cfg.Overlay.Direct, !cfg.BypassFirewall && overlay.CanAdmit()
	}
	cfg.Overlay.Driver, cfg.Overlay.Admit, cfg.Overlay.Direct = driver, path.Admit, path.Direct
	relay := multicast.NewClient(cfg.Overlay.RunDir, cfg.Overlay.Logger)
	cfg.Overlay.Relay, cfg.Policy.share = relay, relay.SetPolicy
	var p *Policy
	o, err := overlay.NewPrepared(cfg.Overlay, func(o *overlay.Overlay) (err error) {
		p, err = cfg.openPolicy(o, path)
		return err
	})
	if err != nil {
		return Kernel{}, errors.Join(fmt.Errorf("open the overlay data plane: %w", err), p.Close(), relay.Close())
	}
	b, err := OpenBalancer(cfg.Balancer, o, path)
	if err != nil {
		return Kernel{}, errors.Join(fmt.Errorf("open the load balancer: %w", err), p.Close(), o.Close())
	}
	if driver != overlay.DriverBridge && overlay.BridgeInUse() {
		if err := policyfilter.Delete(); err != nil {
			cfg.Overlay.Logger.Warn("cannot remove the network policy of the former data path", "error", err)
		}
	}
	return Kernel{o, b, p, path, relay, new(overlimit.Counter)}, nil
}

// log logs the data path and what it lacks.
func (d Datapath) log(log *slog.Logger, bypassFirewall bool) {
	log.Info("data path", "driver", d.Driver, "why", d.Why)
	if d.Driver == overlay.DriverBridge {
		log.Warn("data path without eBPF: backends are not ejected after failures, flows are not counted, published ports do not respond on 127.0.0.1, and nodes on the same link use the tunnel; see docs/data-path.md")
	} else if !d.Admit && !bypassFirewall {
		log.Warn("published ports ignore the host's packet filter: the kernel lacks nftables' dup (NFT_DUP_IPV4, NFT_DUP_IPV6)")
	}
}

// edgeBalancer is the part of a balancer that works outside containers.
type edgeBalancer interface {
	ipvs.Balancer
	ipvs.Inspector
	ipvs.OutlierDetector
	ipvs.Mover
	observe.Balancer
	// Fill returns how full its kernel maps are, by name.
	Fill() (map[string]ebpf.Fill, error)
}

// uncounted adds empty statistics to the nftables balancer.
type uncounted struct{ *nat.Balancer }

func (uncounted) Stats() (ebpf.Stats, error)                          { return ebpf.Stats{}, nil }
func (uncounted) FlowsFunc(func(ebpf.Flow) bool) ([]ebpf.Flow, error) { return nil, nil }
func (uncounted) Uses() ([]ebpf.Use, error)                           { return nil, nil }
func (uncounted) Damage() ([]ipvs.Difference, error)                  { return nil, nil }

// Suspects reports none, since nftables does not count failures.
func (uncounted) Suspects(ctx context.Context, _ func(ipvs.Suspect)) error {
	<-ctx.Done()
	return ctx.Err()
}

func (uncounted) Fill() (map[string]ebpf.Fill, error) { return nil, nil }

// MapFills returns how full the kernel maps of the overlay and the balancer are.
func (k Kernel) MapFills() ([]observe.MapFill, error) {
	var out []observe.MapFill
	for name, f := range k.Overlay.Fill() {
		out = append(out, observe.MapFill{Part: "overlay", Map: name, Entries: f.Entries, Capacity: f.Capacity})
	}
	fill, err := k.Balancer.Fill()
	for name, f := range fill {
		out = append(out, observe.MapFill{Part: "balancer", Map: name, Entries: f.Entries, Capacity: f.Capacity})
	}
	return out, err
}

// ConnectionTables returns how full the tables of connections are, by the part that keeps them. Without eBPF there are none.
func (k Kernel) ConnectionTables() (map[string]conntable.Status, error) {
	counted, ok := k.Balancer.edgeBalancer.(*ebpf.Balancer)
	if !ok {
		return nil, nil
	}
	balanced, err := counted.Table()
	if err != nil {
		return nil, err
	}
	tables := map[string]conntable.Status{"balancer": conntable.Status(balanced)}
	filtered, err := k.Policy.programs.Table()
	if filtered.Limit > 0 {
		tables["policy"] = filtered
	}
	return tables, err
}
