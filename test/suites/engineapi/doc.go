// Package engineapi sends generated requests to a Docker Engine and to the meshd in front of it, and compares status, headers, body, stream
// and effect. It does so on a manager, on a worker, without a quorum, with meshd stopped, and outside a cluster.
//
//	go test ./test/suites/engineapi -socket.requests 10000 -socket.engines engine,old-engine
//
// A failure names the seed of its request. -socket.seed repeats it, and -socket.bin compares another release.
package engineapi

// Rows are the rows in the table of docs/differences.md that this comparison allows.
var Rows = []string{"headers", "paths", "older engines", "the cluster's part", "unknown networks", "guards"}
