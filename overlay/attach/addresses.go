package attach

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
)

// The driver can also be the engine's IPAM driver for its networks. The default IPAM driver refuses a network whose subnet overlaps
// another one. With this driver, the cluster's networks and those of a Docker swarm on the same engine may have the same subnets. They do
// not conflict, since the Docker swarm's networks are in separate network namespaces. The managers choose all addresses, so nothing is
// stored.

// Bodies of the calls (libnetwork's docs/ipam.md), with the fields that are used here.
type (
	poolRequest struct {
		Pool    string
		SubPool string
		V6      bool
	}
	addressRequest struct {
		PoolID  string
		Address string
	}
)

// addressSpace is the name of both address spaces, which the engine only passes back.
const addressSpace = "meshd"

func addressCalls() map[string]func([]byte) (any, error) {
	nothing := func([]byte) (any, error) { return struct{}{}, nil }
	return map[string]func([]byte) (any, error){
		"/IpamDriver.GetCapabilities": func([]byte) (any, error) {
			return map[string]bool{"RequiresMACAddress": false, "RequiresRequestReplay": false}, nil
		},
		"/IpamDriver.GetDefaultAddressSpaces": func([]byte) (any, error) {
			return map[string]string{"LocalDefaultAddressSpace": addressSpace, "GlobalDefaultAddressSpace": addressSpace}, nil
		},
		"/IpamDriver.RequestPool":    decoded(requestPool),
		"/IpamDriver.RequestAddress": decoded(requestAddress),
		"/IpamDriver.ReleasePool":    nothing,
		"/IpamDriver.ReleaseAddress": nothing,
	}
}

// requestPool returns the subnet that meshd has given the network. It is also the pool's ID.
func requestPool(r poolRequest) (any, error) {
	if r.Pool == "" {
		return nil, errors.New("the network has no subnet: create it with docker network create --driver overlay")
	}
	pool, err := netip.ParsePrefix(r.Pool)
	if err != nil {
		return nil, fmt.Errorf("pool: %w", err)
	}
	text := pool.Masked().String()
	return map[string]string{"PoolID": text, "Pool": text}, nil
}

// requestAddress returns the requested address. If the engine requests no specific address, the result is never used. Either the subnet
// exists only for older engines (netopt.NoIPv4), or the network has no gateway.
func requestAddress(r addressRequest) (any, error) {
	pool, err := netip.ParsePrefix(r.PoolID)
	if err != nil {
		return nil, fmt.Errorf("pool: %w", err)
	}
	addr := anyAddress(pool)
	if r.Address != "" {
		if addr, err = netip.ParseAddr(r.Address); err != nil {
			return nil, fmt.Errorf("address: %w", err)
		}
	}
	if !pool.Contains(addr) {
		return nil, fmt.Errorf("address %s is not in %s", addr, pool)
	}
	return map[string]string{"Address": netip.PrefixFrom(addr, pool.Bits()).String()}, nil
}

// anyAddress returns a random address of a subnet.
func anyAddress(pool netip.Prefix) netip.Addr {
	b := pool.Addr().AsSlice()
	for i := range b {
		host := byte(0xff)
		if bits := pool.Bits() - 8*i; bits > 0 {
			host = byte(0xff >> min(bits, 8))
		}
		b[i] |= byte(rand.IntN(256)) & host //nolint:gosec // not secret
	}
	addr, _ := netip.AddrFromSlice(b)
	return addr
}
