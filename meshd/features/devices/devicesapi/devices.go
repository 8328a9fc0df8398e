package devicesapi

import (
	"net/netip"
	"time"
)

// AddDevice is the request for a new device.
type AddDevice struct {
	// PublicKey is in Base64.
	Name, PublicKey  string
	Stacks, Networks []string
	Inbound          bool
	RenewDevice
	// Endpoint is the host that the device calls, with an optional port. Entry and Range are only for the first device, and optional.
	Endpoint, Entry string
	Range           netip.Prefix
}

// RenewDevice lets a device expire after Life, or with the credential of the request if that is sooner.
type RenewDevice struct{ Life time.Duration }

// DeviceEntry names a node or a floating address.
type DeviceEntry struct{ Entry string }

// Device is a computer or a phone that reaches services through WireGuard.
type Device struct {
	Name, User       string
	Address          netip.Addr
	Stacks, Networks []string
	Inbound          bool
	Expires          time.Time
	// Node and NodeID say which node admits it. They are empty if none confirms that, and Handshake is unknown then.
	Node, NodeID string
	Handshake    time.Time `json:",omitzero"`
}

// AddedDevice has all that the file of a device needs, except for its private key.
type AddedDevice struct {
	Device
	GatewayKey, Endpoint string
	Range                netip.Prefix
	DNS                  netip.Addr
	Warnings             []string
}

// PassedDevice is a device that has passed to the credential with the ID Credential.
type PassedDevice struct {
	Name, User, Credential string
	Expires                time.Time
}
