// Package feature lists what some nodes support and others do not, because of their version or their machine. store.Supports finds
// a feature in the description of a node, and store.View.Require demands it of all nodes.
package feature

// Feature says how a node reports that it supports something. All nodes support the zero Feature.
type Feature struct {
	// Level is the lowest capability of such a node, as a store.Level.
	Level int
	// Plugin is the name that it lists among the plugins of its engine, or "".
	Plugin string
}

// Features that nodes list by name.
var (
	AllPlugins    = Feature{Plugin: "all-plugins"}       // the list of plugins includes the managed ones
	Compose       = Feature{Plugin: "compose"}           // tasks of projects follow Compose's rules
	LocalNetworks = Feature{Plugin: "local-networks"}    // networks that each node creates itself
	NetworkPolicy = Feature{Plugin: "network-policy"}    // it also depends on the kernel
	Primaries     = Feature{Plugin: "primaries"}         // a name leads only to the task that passes a check
	Routing       = Feature{Plugin: "routing"}           // floating addresses, fixed source addresses, multicast, tasks as routers
	TimeLimits    = Feature{Plugin: "time-limits"}       // tasks of jobs are stopped after some time
	Waking        = Feature{Plugin: "waking"}            // connections wait for a sleeping service, which needs eBPF
	Witness       = Feature{Plugin: "witness"}           // a process reports on the tasks while meshd is away
	VolumeOps     = Feature{Plugin: "volume-operations"} // moves, backups and restores, which need access to the engine's files
)

// What the kernel of a node cannot limit. Nodes list these by name, so that those of earlier versions count as complete.
var (
	NoMemoryLimit  = Feature{Plugin: "no-memory-limit"}
	NoCPULimit     = Feature{Plugin: "no-cpu-limit"}
	NoProcessLimit = Feature{Plugin: "no-pids-limit"}
)

// RSARoot says that a node can sign with the RSA key of a root. It came with Compose.
var RSARoot = Compose

// Features that follow from the capability of a node.
var (
	EarlyPrepare  = Feature{Level: 2} // a task is prepared while the one that it replaces still runs
	ExtendedHTTP  = Feature{Level: 2} // all that the HTTP proxy has gained since its first release
	ImageTransfer = Feature{Level: 2} // images pass from node to node
	Leases        = Feature{Level: 2} // fenced tasks
	RangeRoutes   = Feature{Level: 2} // containers get routes to the ranges of other tasks
	Reload        = Feature{Level: 2} // running tasks get new data of secrets and configs
	VolumeReports = Feature{Level: 2} // the node reports which volumes it has

	Demand      = Feature{Level: 3} // the node reports the load of services
	HookTimeout = Feature{Level: 3} // a floating address sets the timeout of its hook
	HostAccess  = Feature{Level: 3} // GPUs, CDI devices and namespaces of the host
	OneOff      = Feature{Level: 3} // one-off commands
	ViewerTasks = Feature{Level: 3} // a task gets a socket of the API that only reads
	VolumeMarks = Feature{Level: 3} // each copy of a volume has a mark

	Devices = Feature{Level: 4, Plugin: Waking.Plugin} // tasks exchange packets with devices, which needs eBPF as well
)
