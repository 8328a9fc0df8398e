package dataplane

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// gatewayPeriod is how often an entry repairs its gateway.
const gatewayPeriod = 10 * time.Second

// unexpired applies the node's own clock, so that devices also expire without a manager.
func unexpired(v protocol.VPN) protocol.VPN {
	v.Devices = slices.DeleteFunc(slices.Clone(v.Devices), func(d protocol.Device) bool { return time.Until(d.Expires) <= 0 })
	return v
}

// untilDevicesCheck returns checkPeriod, or less if devices need an earlier look.
func untilDevicesCheck(v protocol.VPN) time.Duration {
	next := checkPeriod
	if v.PrivateKey != nil {
		next = gatewayPeriod
	}
	for _, d := range unexpired(v).Devices {
		next = min(next, time.Until(d.Expires))
	}
	return next
}

func (d *Dataplane) setGateway(ctx context.Context, out plan.Output) error {
	d.mu.Lock()
	d.aliases = out.Aliases
	d.mu.Unlock()
	if d.cfg.Gateway == nil {
		return nil
	}
	if len(out.Gateway.Web) > 0 { // another program may have the proxy's ports
		ctx, cancel := context.WithTimeout(ctx, gatewayPeriod)
		defer cancel()
		status, err := d.cfg.Web.Status(ctx, &url.URL{})
		if err != nil {
			d.log.Warn("private sites are closed until the HTTP proxy responds", "error", err)
		}
		out.Gateway.Web = slices.DeleteFunc(slices.Clone(out.Gateway.Web), func(port uint16) bool {
			return !slices.ContainsFunc(status.Listeners, func(l routing.Listener) bool {
				return l.Problem == "" && plan.WildcardPort(l.Address) == port
			})
		})
	}
	return d.cfg.Gateway.Set(out.Gateway)
}
