package dataplane

import (
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/plan"
)

// checkPeriod is how often the machine's addresses, resolvers, routes and sockets are checked without a notification.
const checkPeriod = time.Minute

// machineState is what machineConfig returns.
type machineState struct {
	interfaces      []plan.Interface
	upstreams       []netip.AddrPort
	upstreamOptions dns.UpstreamOptions
}

func (d *Dataplane) readMachine() *machineState {
	var m machineState
	m.interfaces, m.upstreams, m.upstreamOptions = d.machineConfig()
	return &m
}

// Interfaces returns the addresses on which ports can be published, including floating ones.
func (d *Dataplane) Interfaces() []plan.Interface {
	return slices.Concat(d.readMachine().interfaces, d.currentFloating().interfaces)
}

// lastMachine returns the machine's state as of the last change. To read it takes long while many containers run.
func (d *Dataplane) lastMachine() *machineState {
	if d.machineChanged.Swap(false) || d.machine == nil {
		d.machine = d.readMachine()
	}
	return d.machine
}

// machineConfig returns the machine's addresses and resolvers.
func machineConfig() ([]plan.Interface, []netip.AddrPort, dns.UpstreamOptions) {
	var out []plan.Interface
	if ifs, err := machine.PublishedInterfaces(); err == nil {
		for _, i := range ifs {
			out = append(out, plan.Interface{Name: i.Name, Addrs: i.Addrs})
		}
	}
	return out, machine.NameServers(), dns.SystemUpstreamOptions(machine.ResolvConf)
}
