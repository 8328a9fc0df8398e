// Package policyfilter enforces network policy with nftables, on nodes without eBPF. It is frozen, like package bridge.
//
// It depends on connection tracking. A TCP connection is reset once the kernel has forgotten it, a notrack rule breaks it, and a UDP
// response can count as a new connection after 30 seconds. Refusals by ICMP are subject to net.ipv4.icmp_ratelimit.
package policyfilter
