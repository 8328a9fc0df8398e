package dataplane

import (
	"log/slog"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/nft/policyfilter"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/ebpf"
)

// policyResolver is the port of the nodes' resolvers in tests of policy.
const policyResolver = 5300

// openFilter returns the filter of a driver.
func openFilter(o *overlay.Overlay, driver overlay.Driver) policy.Filter {
	if driver == overlay.DriverBridge {
		return policyfilter.New(policyResolver)
	}
	f := ebpf.New(o, 0, slog.Default())
	f.Containers = dataplane.ContainersOf(o)
	return f
}

func sweepPolicy(f policy.Filter) error { return f.(sharedFilter).Filter.(*ebpf.Filter).Sweep() }

// filterCall is a call of a daemon's filter.
type filterCall struct {
	Set        *policy.State
	Grants     []policy.Grant
	Track, End []policy.Connection
	// Connections and Events ask for these lists.
	Connections, Events bool
}

type filterResult struct {
	Connections []policy.Connection
	Events      []policy.Event
	Lost        uint64
}

func (c filterCall) on(f policy.Filter) (r filterResult, err error) {
	switch {
	case c.Set != nil:
		err = f.Set(*c.Set, c.Grants)
	case c.Grants != nil:
		err = f.Grant(c.Grants)
	case c.Track != nil:
		err = f.Track(c.Track)
	case c.End != nil:
		err = f.End(c.End)
	case c.Connections:
		r.Connections, err = f.Connections()
	case c.Events:
		r.Events, r.Lost, err = f.Events()
	}
	return r, err
}
