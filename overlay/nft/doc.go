// Package nft manages the nftables tables that both overlay drivers use. The main table, named meshd, exists once per
// IP version. It masquerades the packets that containers send beyond the node, drops connections from outside to
// containers' addresses, and redirects containers' DNS queries to the node's resolver. Each other table has one purpose
// and one file.
//
// The subpackages manage further rules. Package firewall reads and opens the host's firewall. On nodes without eBPF,
// package bridge isolates networks and package policyfilter enforces network policy. All of them compose rules with
// package rule, and write them with package table.
package nft
