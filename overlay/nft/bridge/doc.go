// Package bridge writes the nftables rules of the overlay's bridge driver, which isolate networks on nodes without
// eBPF.
//
// The driver is frozen, which means that it gets fixes but no new features. A feature that would need new code here or
// in package policyfilter must refuse such nodes instead, with an error that names the driver.
package bridge
