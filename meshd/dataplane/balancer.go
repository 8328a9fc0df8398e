package dataplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/ipvs/nat"
	"github.com/meshd/meshd/overlay"
)

// The values of BalancerConfig.Balancer.
const (
	BalancerAuto = "auto"
	BalancerEBPF = "ebpf"
	BalancerIPVS = "ipvs"
)

// ErrUnknownBalancer is returned for a BalancerConfig.Balancer that is none of the above.
var ErrUnknownBalancer = errors.New("balancer must be auto, ebpf or ipvs")

var errNotMeasured = errors.New("only the eBPF load balancer measures connections")

// Balancer balances this node's connections with eBPF, or with nftables if the kernel lacks it. IPVS inside containers may handle virtual IPs.
type Balancer struct {
	edgeBalancer
	layers ipvs.Layers
	// inside is nil if IPVS is not used and was not used before.
	inside *lvs.Balancer
	// former removes the nftables rules of an earlier daemon that had no eBPF. It is nil after that.
	former *nat.Balancer
	// Why explains to users why this balancer was chosen.
	Why string
}

// BalancerConfig configures a Balancer.
type BalancerConfig struct {
	// Balancer is BalancerAuto, BalancerEBPF or BalancerIPVS. The default is BalancerAuto.
	Balancer string
	// Mode selects where eBPF translates virtual IPs to backends.
	Mode ebpf.Mode
	// Connections is the limit of the table of connections, and of that of network policy. Zero selects the default.
	Connections uint32
	// RunDir holds state that must survive a restart of the daemon, but not of the machine.
	RunDir string
	Logger *slog.Logger
}

// OpenBalancer chooses the balancer that fits the kernel and the data path, and takes over the state that an earlier process left.
func OpenBalancer(cfg BalancerConfig, o *overlay.Overlay, path Datapath) (*Balancer, error) {
	b := &Balancer{layers: ipvs.Layers{Marker: filepath.Join(cfg.RunDir, "ipvs")}}
	var err error
	if b.layers.Leads, b.Why, err = chooseBalancer(cfg.Balancer, path, lvs.Supported); err != nil {
		return nil, err
	}
	if b.layers.Leads || b.layers.Left() {
		b.inside, err = lvs.New(lvs.Config{
			Namespace: func(a ipvs.ClientAddr) (*os.File, error) { return o.Namespace(a.VNI, a.Addr) }, Logger: cfg.Logger,
		})
		if err != nil {
			return nil, err
		}
		b.layers.Inside = b.inside
	}
	if path.Driver == overlay.DriverBridge {
		b.edgeBalancer = uncounted{nat.New()}
		if cfg.Connections != 0 {
			cfg.Logger.Warn("--max-connections has no effect without eBPF, set the sysctl net.netfilter.nf_conntrack_max instead")
		}
	} else {
		b.former = nat.New()
		b.edgeBalancer, err = ebpf.New(ebpf.Config{
			HooksPath: o.HooksPath(), PinDir: filepath.Join(cfg.RunDir, "bpf", "ipvs"), Logger: cfg.Logger,
			Mode: cfg.Mode, NoSockets: b.layers.Leads, Admit: path.Admit, Connections: cfg.Connections,
		})
	}
	if e, ok := b.edgeBalancer.(*ebpf.Balancer); ok && err == nil {
		e.CheckContainers(ContainersOf(o))
	}
	b.layers.Node = b.edgeBalancer
	return b, err
}

// chooseBalancer returns whether IPVS balances virtual IPs, and why. Without eBPF, IPVS is better than nftables alone: it counts
// connections, supports sticky clients, and keeps most connections on their backend when tasks start or end.
func chooseBalancer(asked string, path Datapath, supported func() error) (byIPVS bool, why string, err error) {
	const askedFor = "asked for by --balancer"
	bridge := path.Driver == overlay.DriverBridge
	switch asked {
	case "", BalancerAuto:
		if !bridge {
			return false, "eBPF: the kernel has what it needs", nil
		}
		if err := supported(); err != nil {
			return false, fmt.Sprintf("nftables: the data path has no eBPF, and %v", err), nil
		}
		why = "the data path has no eBPF, and the kernel has IPVS"
	case BalancerEBPF:
		if bridge {
			return false, "", fmt.Errorf("--balancer=ebpf needs the data path ebpf, and it is %s", path)
		}
		return false, "eBPF: " + askedFor, nil
	case BalancerIPVS:
		why = askedFor
	default:
		return false, "", fmt.Errorf("%w, not %q", ErrUnknownBalancer, asked)
	}
	if bridge {
		return true, "IPVS for virtual addresses, nftables for published ports: " + why, nil
	}
	return true, "IPVS for virtual addresses, eBPF for published ports: " + why, nil
}

// CheckInterval returns how often to compare the kernel with the desired state, or zero for the default of ipvs.Reconciler. Other programs, such as
// ipvsadm -C and keepalived, clear the tables of IPVS without any notification, and then connections fail.
func (b *Balancer) CheckInterval() time.Duration {
	if b.layers.Leads {
		return 2 * time.Second
	}
	return 0
}

// Traffic is that of ebpf.Balancer. Other balancers count nothing.
func (b *Balancer) Traffic() ([]*ebpf.Traffic, error) {
	if e, ok := b.edgeBalancer.(*ebpf.Balancer); ok {
		return e.Traffic()
	}
	return nil, nil
}

// TakeResponses is that of ebpf.Balancer. Other balancers count nothing.
func (b *Balancer) TakeResponses() ([]ebpf.Responses, error) {
	if e, ok := b.edgeBalancer.(*ebpf.Balancer); ok {
		return e.TakeResponses()
	}
	return nil, nil
}

// OnHold passes connections that wait for a backend to hold. It reports whether all can wait: nftables and IPVS refuse them.
func (b *Balancer) OnHold(hold func(ebpf.SYN)) bool {
	e, ok := b.edgeBalancer.(*ebpf.Balancer)
	if ok {
		e.OnHold(hold)
	}
	return ok && !b.layers.Leads
}

// Set implements ipvs.Balancer. It removes the rules of an earlier daemon only after the new ones work.
func (b *Balancer) Set(s ipvs.State) error {
	err := b.layers.Set(s)
	if err == nil && b.former != nil {
		if err = b.former.Set(ipvs.State{}); err == nil {
			b.former = nil
		}
	}
	return err
}

// Held implements ipvs.StateReader.
func (b *Balancer) Held() (ipvs.State, error) { return b.layers.Held() }

// Contacts visits the balanced connections. It needs eBPF for all of them.
func (b *Balancer) Contacts(visit func(ebpf.Contact)) error {
	if counted, ok := b.edgeBalancer.(*ebpf.Balancer); ok && !b.layers.Leads {
		return counted.Contacts(visit)
	}
	return errNotMeasured
}

// AllUses is like Uses, but needs eBPF for all connections.
func (b *Balancer) AllUses() ([]ebpf.Use, error) {
	if _, ok := b.edgeBalancer.(*ebpf.Balancer); ok && !b.layers.Leads {
		return b.Uses()
	}
	return nil, errNotMeasured
}

// Damage implements ipvs.Inspector.
func (b *Balancer) Damage() ([]ipvs.Difference, error) { return b.layers.Damage() }

// Run sets up virtual IPs in containers that start, until ctx ends.
func (b *Balancer) Run(ctx context.Context) error {
	if b.layers.Leads {
		return b.inside.Run(ctx)
	}
	<-ctx.Done()
	return ctx.Err()
}
