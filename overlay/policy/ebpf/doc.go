// Package ebpf enforces network policy in two stages of the eBPF data path.
//
// The programs evaluate the rules for the first packet of a connection (bpf/rules.h). Later packets need one lookup in
// the connection table (bpf/flows.h). Connections to which no rule applies are not tracked.
//
// Only the maps for connections and events are pinned. The rule maps belong to the programs, which stay in the pipeline
// when the process ends. The next process fills maps of its own before it replaces the programs, so their layout may
// change with any version.
//
// # Limits
//
//   - After two idle minutes, a UDP response counts as a new connection.
//   - Forbidden packets with IP options or extension headers are dropped without a refusal.
package ebpf
