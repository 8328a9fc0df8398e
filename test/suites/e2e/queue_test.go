package e2e

import (
	"flag"
	"log"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// longest lists the tests that start first, so that none of them runs alone at the end.
var longest = []string{
	"TestPartition", "TestServices", "TestUpgradeLastRelease", "TestData", "TestPostgresKeepsItsRows", "TestFence", "TestVoting",
	"TestSites", "TestManagersBehindNAT", "TestTrustedSubnets", "TestNetworkCanBeSeen", "TestCluster", "TestVolumes", "TestPolicy",
}

// labs limits the number of tests that run at the same time. go test would start them in any order.
var labs = queue{changed: sync.NewCond(new(sync.Mutex))}

type queue struct {
	changed *sync.Cond
	free    int
	waiting []string
}

// TestMain hands the limit of -parallel to the queue.
func TestMain(m *testing.M) {
	flag.Parse()
	parallel := flag.Lookup("test.parallel").Value
	labs.free, _ = strconv.Atoi(parallel.String())
	if labs.free > 0 { // go test refuses other values
		if err := parallel.Set("1000"); err != nil {
			log.Fatal(err)
		}
	}
	m.Run()
}

// wait is t.Parallel, and returns when it is the test's turn. The time that go test prints includes the wait, so the test logs its own.
func (q *queue) wait(t *testing.T) {
	q.changed.L.Lock()
	q.waiting = append(q.waiting, t.Name())
	slices.SortStableFunc(q.waiting, func(a, b string) int { return startOrder(a) - startOrder(b) })
	q.changed.L.Unlock()
	t.Parallel() // returns when all tests are in the queue

	q.changed.L.Lock()
	defer q.changed.L.Unlock()
	for q.free == 0 || q.waiting[0] != t.Name() {
		q.changed.Wait()
	}
	q.free, q.waiting = q.free-1, q.waiting[1:]
	q.changed.Broadcast()
	began := time.Now()
	t.Cleanup(func() {
		if !t.Skipped() {
			t.Logf("%s ran for %.0fs", t.Name(), time.Since(began).Seconds())
		}
		q.changed.L.Lock()
		defer q.changed.L.Unlock()
		q.free++
		q.changed.Broadcast()
	})
}

func startOrder(test string) int {
	if i := slices.Index(longest, test); i >= 0 {
		return i
	}
	return len(longest)
}
