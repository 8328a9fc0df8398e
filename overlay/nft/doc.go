// Package nft manages the nftables tables that both drivers use. The main table, named meshd, exists once per IP version. It masquerades
// what containers send beyond the node, drops connections from there to containers' addresses, and redirects containers' DNS queries to
// the node's resolver. Each other table has one purpose and one file.
//
// Below it, firewall deals with the host's firewall. On nodes without eBPF, bridge isolates networks and policyfilter enforces network
// policy. All of them compose rules with package rule, and write them with package table.
package nft
