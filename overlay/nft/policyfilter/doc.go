// Package policyfilter enforces network policy with nftables, on nodes without eBPF. It is frozen, like package bridge.
//
// This package is internal to meshd. Other modules should not import it.
package policyfilter
