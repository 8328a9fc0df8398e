package proxy

import "context"

// startWithLargerStacks makes the runtime start goroutines with a 4 KiB stack instead of 2 KiB, until ctx is done. That is enough
// for the two goroutines that handle an HTTP/2 request and its response. Growing their stacks took 5% of the CPU time of a small
// response.
//
// The runtime sizes new stacks by the average stack use of all goroutines, and this goroutine raises the average. With thousands
// of idle connections its effect is negligible, so they keep small stacks.
func startWithLargerStacks(ctx context.Context) {
	var used [64 << 10]byte
	<-ctx.Done()
	last(used[:])
}

//go:noinline
func last(b []byte) byte { return b[len(b)-1] }
