// Package cost measures the kernel's work for the packets on a path.
//
// One thread plays client and server, each in its own network namespace. The kernel carries a packet to its socket within the system call
// that sends it, so no process is woken, and nothing but the path is timed. Paths take turns in short rounds, so that a change of the
// processor's speed affects all of them alike.
package cost

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Path leads from a client to a server.
type Path struct {
	// Client and Server are the files of their network namespaces.
	Client, Server string
	// To is the address that the client calls, with TCP and UDP. The server listens on all its addresses, at the same port.
	To netip.AddrPort
}

// Kind is a kind of traffic.
type Kind struct {
	Name string
	// times is the number of steps in a round, and size the number of operations in a step.
	times, size int
	step        func(*ends) error
}

// The kinds of traffic. A connection carries one round trip. Datagrams have 64 bytes.
var (
	TCP        = Kind{"TCP round trip", 100, 1, (*ends).tcpRoundTrip}
	UDP        = Kind{"UDP round trip", 100, 1, (*ends).udpRoundTrip}
	Connection = Kind{"new connection", 10, 1, (*ends).connection}
	Bulk       = Kind{"60 kB", 40, 1, (*ends).bulk}
	Datagrams  = Kind{"datagram", 5, burst, (*ends).datagrams}
)

// Kinds has all kinds of traffic.
var Kinds = []Kind{TCP, UDP, Connection, Bulk, Datagrams}

// Times has the microseconds for one operation in each round, by the name of the kind.
type Times map[string][]float64

// Measure returns the times of each path.
func Measure(ctx context.Context, paths []Path, rounds int) (all []Times, err error) {
	for range paths {
		all = append(all, Times{})
	}
	return all, withEnds(paths, func(open []*ends) error {
		for round := 0; round < rounds && ctx.Err() == nil; round++ {
			for _, kind := range Kinds {
				for turn := range open {
					i := (turn + round) % len(open) // each path is the first in turn
					took, err := open[i].time(kind)
					if err != nil {
						return err
					}
					all[i][kind.Name] = append(all[i][kind.Name], took)
				}
			}
		}
		return ctx.Err()
	})
}

// time returns the microseconds of one operation. Its first step is not timed, because it fills the processor's caches.
func (e *ends) time(kind Kind) (float64, error) {
	err := unix.Setns(e.clientNetns, unix.CLONE_NEWNET) // for the sockets of new connections
	var began time.Time
	for i := 0; i <= kind.times && err == nil; i++ {
		if i == 1 {
			began = time.Now()
		}
		err = kind.step(e)
	}
	if err != nil {
		return 0, fmt.Errorf("%s to %s: %w", kind.Name, e.To, err)
	}
	return float64(time.Since(began)) / float64(time.Microsecond) / float64(kind.times*kind.size), nil
}

// withEnds opens the sockets of all paths, and calls use on a thread that stays on one processor and ends afterwards.
func withEnds(paths []Path, use func([]*ends) error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, since it changes its namespace
		done <- onThread(paths, use)
	}()
	return <-done
}

func onThread(paths []Path, use func([]*ends) error) error {
	var first unix.CPUSet
	first.Set(0)
	if err := unix.SchedSetaffinity(0, &first); err != nil {
		return fmt.Errorf("pin the thread: %w", err)
	}
	const highest = -20
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), highest) // without it, more rounds are disturbed
	var open []*ends
	for _, p := range paths {
		e := &ends{Path: p}
		defer e.close()
		if err := e.open(); err != nil {
			return fmt.Errorf("open the path to %s: %w", p.To, err)
		}
		open = append(open, e)
	}
	return use(open)
}
