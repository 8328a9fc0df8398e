// Package devices connects laptops, phones and servers to the cluster's networks by VPN. A device needs only a standard WireGuard client,
// and reaches services by name. See docs/laptop.md for the manual.
//
// This package handles the requests that add, list, renew and remove devices (add.go, handlers.go), and configures the gateway to which
// they connect (gateway.go). When the credential of a device is removed or about to expire, pass.go transfers the device to another
// credential of the same user. Package devicesapi declares the endpoints. The commands ("meshctl device") are in cmd/meshctl/devices.
//
// The core keeps the stored types (orchestrator/store/device.go), and carries the traffic. orchestrator/dispatcher/render sends the devices
// to the nodes, and meshd/plan computes what each node does for them (devices.go and gateway.go there). overlay/vpn is the gateway, and
// overlay/nft/vpnfilter has its firewall rules.
package devices

import (
	"net/http"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/overlay/vpn"
)

// Feature returns the feature. gateway is nil in a daemon without a data plane.
func Feature(gateway *vpn.Gateway) feature.Feature {
	f := feature.Feature{
		Routes: routes,
		Checks: func() []check.Check { return []check.Check{check.Cluster(nil, checkDevices)} },
	}
	if gateway != nil {
		f.Calls = func(calls *http.ServeMux) { Register(calls, gateway.Handshakes) }
	}
	return f
}
