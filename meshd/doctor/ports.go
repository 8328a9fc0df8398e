package doctor

import (
	"cmp"
	"errors"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
)

// takenPort returns the finding for a port that is in use on a machine outside of a swarm.
func takenPort(check string, p ports.Port) Finding {
	holder := cmp.Or(machine.HolderOf(p.Network, p.Number), "another program")
	f := Fail(check, "stop that program, or use another port: a swarm that is created here chooses one, except for control (--listen-addr)",
		"it is in use by %s, and needed for %s", holder, p.For)
	if p.For == ports.ForEncryption {
		f.Level, f.Advice = OK, "meshd takes other ports, unless --wireguard-port names these"
	}
	return f
}

// OwnPorts reports the ports of a node in a swarm that another program or device has. encrypts says whether the node needs
// WireGuard.
func OwnPorts(p ports.Ports, encrypts bool) (out []Finding) {
	var taken *machine.PortInUseError
	if errors.As(machine.DataPathInUse(p.DataPath), &taken) {
		out = append(out, Fail("ports", taken.Advice(), "%s, so no overlay network works on this node", taken.Fact()))
	}
	if p.Given.WireGuard && errors.As(machine.WireGuardInUse(p.WireGuard), &taken) { // otherwise the node takes other ports
		f := Fail("ports", taken.Advice(), "%s, so encryption does not work on this node", taken.Fact())
		if !encrypts {
			f.Level, f.Says = OK, f.Says+"; it needs none"
		}
		out = append(out, f)
	}
	return out
}
