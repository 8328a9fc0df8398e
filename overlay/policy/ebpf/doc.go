// Package ebpf enforces network policy in two stages of the eBPF data path.
//
// The rules decide about the first packet of a connection (bpf/rules.h). Later packets need one lookup in the table of connections
// (bpf/flows.h). Connections that no rule concerns are not tracked.
//
// Only connections and events are pinned. The maps of rules belong to the programs, which stay in the pipeline when the process
// ends. The next process fills maps of its own before it replaces the programs, so their layout may change with any version.
//
// # Limits
//
//   - After two idle minutes, a UDP response counts as a new connection.
//   - Forbidden packets with IP options or extension headers are dropped without a refusal.
package ebpf
