package member

import "github.com/meshd/meshd/meshd/report"

// RestoreRequest contains the options for restoring a swarm from a backup. The addresses have the same meaning as in
// swarm.InitRequest.
type RestoreRequest struct {
	// Leave makes the node leave its current swarm, if there is one.
	Leave bool
	// Force does so, too, and restores the swarm of the backup even if it still works.
	Force                                   bool
	ListenAddr, AdvertiseAddr, DataPathAddr string
}

// Restored describes the restored swarm.
type Restored = report.Restored
