// Package capability names the features that only some machines support, and that the cluster must know about.
// store.Supports reports whether the description of a node lists a feature. Differences between releases are expressed
// as levels (store.Level) instead.
package capability

// Capability is the name that a node lists among the plugins of its engine.
type Capability string

// What some nodes can do.
const (
	NetworkPolicy Capability = "network-policy"    // it depends on the kernel
	EBPF          Capability = "waking"            // the eBPF data path and balancer, which sleeping services and devices need
	VolumeOps     Capability = "volume-operations" // moves, backups and restores, which need access to the engine's files
	Witness       Capability = "witness"           // a process reports on the tasks while meshd is away
)

// What the kernel of a node cannot limit.
const (
	NoMemoryLimit  Capability = "no-memory-limit"
	NoCPULimit     Capability = "no-cpu-limit"
	NoProcessLimit Capability = "no-pids-limit"
)
