package protocol

import "github.com/meshd/meshd/orchestrator/volumes/database"

// PathServers takes a DataLockRequest and responds with a ServerReply.
const PathServers = "/v1/servers"

// DataLockRequest asks whether a task may use storage that nodes share.
type DataLockRequest struct {
	TaskID string
	Server database.Server
	// Mounts has sources that are the same on all nodes.
	Mounts database.Mounts
	// Running says that the task has started already.
	Running bool `json:",omitempty"`
	// OwnDisk is that of database.DataLock.
	OwnDisk bool `json:",omitempty"`
}

// ServerReply names the task that serves the same data. It is zero if there is none.
type ServerReply struct {
	Server database.Server
	Holder string
	// Predecessor says that it is of the same replica, and Stopping that it was told to stop.
	Predecessor, Stopping bool
}

// Validate implements rpc.Validator.
func (c DataLockRequest) Validate() error {
	const maxText = 4096
	if s := c.Server; len(s.Command)+len(s.Name)+len(s.Dir) > maxText {
		return invalid("the description of the server has more than %d bytes", maxText)
	}
	return nil
}
