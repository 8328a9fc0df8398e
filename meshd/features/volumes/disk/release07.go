package disk

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import "github.com/meshd/meshd/orchestrator/protocol"

// flagFor07 sets the flags without which a manager of release 0.7 ignores the marks and stamps in a report.
func flagFor07(report *protocol.VolumeReport) { report.Marked, report.Stamped = true, true }
