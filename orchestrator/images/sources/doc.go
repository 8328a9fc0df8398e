// Package sources decides where nodes get images from, and which nodes keep them. Package images moves the data.
//
// Only images with a digest take part. A node that lacks one asks the leader (Client, Server). The first node pulls from the registry while
// the others wait, and each node that has the image then serves a few more (spread.go). This writes nothing to the store: a new leader
// learns of running transfers from their heartbeats, and of finished ones from the tasks. Without a leader, each manager decides alone.
//
// Images that no registry has are stored as store.Image. The leader keeps Copies of each on different nodes (copies.go).
//
//	GOROUTINE              STARTED BY     ENDS WITH
//	heartbeat              Client.Obtain  the transfer
//	one per copy or check  Server.Lead    the node's answer, or the term
package sources
