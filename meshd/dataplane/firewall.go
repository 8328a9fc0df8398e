package dataplane

import (
	"time"

	"github.com/meshd/meshd/meshd/plan"
)

// gatesPeriod replaces checkPeriod while the plan obeys a gate, so that a new rule opens its port soon.
const gatesPeriod = 5 * time.Second

// readGates updates the gates for the plan. They stay if the firewall cannot be read, as while it is reloaded.
func (d *Dataplane) readGates() {
	if d.cfg.Gates == nil || d.cfg.Admits {
		return
	}
	gates, err := d.cfg.Gates()
	if err != nil {
		d.log.Warn("cannot read the host's firewall", "error", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gates = gates
}

// SetTrialPort sets plan.Input.TrialPort.
func (d *Dataplane) SetTrialPort(port uint16) {
	d.mu.Lock()
	d.trialPort = port
	d.mu.Unlock()
	d.applySoon()
}

// Firewall returns how the host's firewall treats published ports now.
func (d *Dataplane) Firewall() (f plan.Firewall, err error) {
	view := d.View()
	if d.cfg.Gates == nil || !view.Settings.ClosedByDefault {
		return f, nil
	}
	f.Old = plan.OldPorts(view.Networks, view.Tasks, view.Settings)
	f.Gates, err = d.cfg.Gates()
	return f, err
}

// UnconfirmedPorts returns the old ports that pass the firewall without a rule, until the owner has kept or closed them.
func (d *Dataplane) UnconfirmedPorts() (string, error) {
	if view := d.View(); view.Settings.OldPorts != "" || len(plan.OldPorts(view.Networks, view.Tasks, view.Settings)) == 0 {
		return "", nil
	}
	f, err := d.Firewall()
	return plan.PortList(f.Blocked(f.Old)), err
}
