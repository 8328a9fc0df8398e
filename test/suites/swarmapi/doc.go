// Package swarmapi sends the same seeded calls to a real Docker swarm and to meshd, and compares each field of the responses.
//
// One lab has the swarm, and meshd beside it. Another has only meshd. A sequence is one of the stories in stories_test.go, on a manager or
// a worker. A difference fails unless it is in the table of docs/differences.md; see differences_test.go.
//
//	go test ./test/suites/swarmapi -v -swarm.seed 7 -swarm.sequences 1
package swarmapi
