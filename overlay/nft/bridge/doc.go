// Package bridge has the nftables rules of the driver bridge, which isolate networks on nodes without eBPF.
//
// The driver is frozen. It keeps its features and gets fixes. A new feature that would need new code here or in package policyfilter
// refuses such nodes instead, with an error that names the driver.
package bridge
