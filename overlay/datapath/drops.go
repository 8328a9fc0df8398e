package datapath

import "fmt"

// dropReasons name the counters, in the order of enum drop_reason in bpf/maps.h.
func dropReasons() []string {
	return []string{
		"unknown-interface", // a device that belongs to no container
		"not-ip",            // neither IPv4, IPv6 nor ARP, or truncated
		"forged-mac",        // the source MAC is not the container's
		"forged-address",    // the source address is not the container's
		"multicast",         // or broadcast, on a network without it
		"no-endpoint",       // no container has the destination address
		"isolated",          // container to container on the mesh network
		"foreign-network",   // the container is not on the destination's network
		"unknown-peer",      // tunnelled from an address that is no node of the cluster
		"no-tunnel",         // the tunnel device is missing
		"arp",               // ARP that requires no answer
		"not-encrypted",     // unencrypted packet of an encrypted network, or no key for the destination yet
		"internal",          // sent beyond internal networks
		"no-stage",          // a program of network policy is missing
	}
}

// Drops returns how many packets were dropped since the maps were created, by reason.
func (d *Datapath) Drops() (map[string]uint64, error) {
	out := map[string]uint64{}
	for i, reason := range dropReasons() {
		var perCPU []uint64
		if err := d.obj.MeshDropped.Lookup(uint32(i), &perCPU); err != nil {
			return nil, fmt.Errorf("drops: %w", err)
		}
		for _, n := range perCPU {
			out[reason] += n
		}
	}
	return out, nil
}
