// Package message defines the protocol between the HTTP proxies and the certificate storage. A proxy sends requests to its node's
// meshd over a unix socket, and meshd forwards them to a manager.
package message

import (
	"path/filepath"
	"time"
)

// Paths of the requests, on the unix socket and on the control port of managers.
const (
	// PathWatch takes a WatchRequest and returns a stream of Updates.
	PathWatch = "/v1/web/storage/watch"
	// PathWrite takes a WriteRequest and returns a WriteReply.
	PathWrite = "/v1/web/storage/write"
	// PathLock takes a LockRequest and returns a LockReply.
	PathLock = "/v1/web/storage/lock"
	// PathWake takes a Wake. Only the unix socket has it.
	PathWake = "/v1/web/wake"
)

// Socket returns the path of the unix socket in meshd's run directory.
func Socket(runDir string) string { return filepath.Join(runDir, "web-storage.sock") }

const (
	// MaxValue is the maximum size of a value in bytes. A certificate with its chain has 3 to 10 KB.
	MaxValue = 128 << 10
	// MaxLocks is the maximum number of locks that a node may hold or wait for. certmagic handles up to 1,000 certificates at a time.
	MaxLocks = 2000
	// MaxName and MaxToken are the maximum lengths of Lock.Name and Lock.Token.
	MaxName, MaxToken = 512, 64
)

// File is a value in the storage.
type File struct {
	Key string
	// Version is the raft index of the last change.
	Version  uint64
	Modified time.Time
	Value    []byte `json:",omitempty"`
	// Known is set instead of Value if the file has not changed since WatchRequest.Since.
	Known bool `json:",omitempty"`
}

// WatchRequest opens a stream of Updates.
type WatchRequest struct {
	// Since is the Index of the last Update that the client has, or zero if it has none.
	Since uint64 `json:",omitempty"`
}

// Update is a part of the storage's content.
//
// The first Updates of a stream have All set. Together they list all files, and the last one of them has an Index. Each later
// Update has the changes of one commit.
type Update struct {
	All     bool     `json:",omitempty"`
	Files   []File   `json:",omitempty"`
	Removed []string `json:",omitempty"`
	// Index is the raft index up to which the client has all changes now. It is zero if more Updates are needed.
	Index uint64 `json:",omitempty"`
}

// WriteRequest sets or removes a value.
type WriteRequest struct {
	Key   string
	Value []byte `json:",omitempty"`
	// Delete removes the file, or all files below the key if it is a directory.
	Delete bool `json:",omitempty"`
}

// WriteReply is sent after the managers have stored the change.
type WriteReply struct {
	// Index is the index of an Update that includes the change.
	Index uint64
}

// LockRequest renews the locks that a node holds, and requests others.
type LockRequest struct {
	// Node is the ID of the node if a manager forwards its request to the leader.
	Node   string `json:",omitempty"`
	Claims []Lock
	// Release lists locks that the node does not need any more.
	Release []Lock `json:",omitempty"`
	// Wait is how long the leader may delay its reply while no further lock is granted (long polling).
	Wait time.Duration `json:",omitempty"`
}

// Lock is a lock that a node holds or wants.
type Lock struct {
	Name string
	// Token is a random string that identifies the holder.
	Token string
	// Held is set if the node has the lock according to the last reply.
	Held bool `json:",omitempty"`
}

// LockReply lists the locks that the node now holds.
type LockReply struct {
	// Held lists the tokens of the granted claims.
	Held []string
	// Index is the index of an Update that includes all changes that former holders of the locks made.
	Index uint64
}

const (
	// Lease is how long a lock stays valid without a renewal.
	Lease = 15 * time.Second
	// Renewal is the time between two renewals.
	Renewal = 4 * time.Second
	// MaxWait is the longest LockRequest.Wait.
	MaxWait = 30 * time.Second
)

// Wake asks meshd to wake the service with an ID.
type Wake struct{ Service, Cause string }
