// Package feature lists the differences between machines that the cluster must know. store.Supports finds a feature in the description
// of a node. Differences between releases are levels instead.
package feature

// Feature is the name that a node lists among the plugins of its engine.
type Feature string

// What some nodes can do.
const (
	NetworkPolicy Feature = "network-policy"    // it depends on the kernel
	EBPF          Feature = "waking"            // the eBPF data path and balancer, which sleeping services and devices need
	VolumeOps     Feature = "volume-operations" // moves, backups and restores, which need access to the engine's files
	Witness       Feature = "witness"           // a process reports on the tasks while meshd is away
)

// What the kernel of a node cannot limit.
const (
	NoMemoryLimit  Feature = "no-memory-limit"
	NoCPULimit     Feature = "no-cpu-limit"
	NoProcessLimit Feature = "no-pids-limit"
)
