package compose

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

var (
	seedFlag  = flag.Int("compose.seed", 1, "the first seed")
	seedsFlag = flag.Int("compose.seeds", long.Size(2, 100), "number of seeds")
	nodesFlag = flag.Int("compose.nodes", 0, "size of the cluster; by default, odd seeds get one node and even seeds three")
	batchFlag = flag.Int("compose.batch", 10, "number of projects that run at once; the engine has subnets for about 14")
)

func TestSequences(t *testing.T) {
	bySize := map[int][]int{}
	for seed := *seedFlag; seed < *seedFlag+*seedsFlag; seed++ {
		size := cmp.Or(*nodesFlag, 3-seed%2*2)
		bySize[size] = append(bySize[size], seed)
	}
	for size, seeds := range bySize {
		t.Run(fmt.Sprint("nodes", size), func(t *testing.T) {
			s := newSite(t, size+1)
			s.join(s.nodes[1:size])
			s.load("store:1", "store:2")
			s.publish()
			for batch := range slices.Chunk(seeds, *batchFlag) {
				runBatch(t, s, batch)
			}
		})
	}
}

// runBatch runs sequences at once. They share a reboot and a prune at fixed places, so a seed gives the same steps in every batch.
func runBatch(t *testing.T, s *site, seeds []int) {
	var batch []*sequence
	for _, seed := range seeds {
		q := newSequence(s, seed)
		s.load(q.db.server + ":1")
		batch = append(batch, q)
	}
	each(batch, func(q *sequence) { q.begin(); q.episode(); q.beforeReboot() })
	each(s.nodes, s.reboot)
	each(batch, func(q *sequence) { q.afterReboot(); q.chore() })
	each(s.nodes, s.prune)
	each(batch, func(q *sequence) { q.afterPrune(); q.episode(); q.shuffle(); q.end() })
	for _, q := range batch {
		t.Run(fmt.Sprint("seed", q.seed), func(t *testing.T) {
			if t.Log(q); q.failed {
				t.Fail()
			}
		})
	}
}

func each[T any](all []T, f func(T)) {
	var group sync.WaitGroup
	for _, one := range all {
		group.Go(func() { f(one) })
	}
	group.Wait()
}

// reboot shuts the manager down, or cuts the power of another node, and starts it again. The engine takes a lab's shutdown for
// `docker stop`, after which Compose's containers would stay down.
func (s *site) reboot(n node) {
	stop := s.Kill
	if n == s.nodes[0] && *modeFlag != byCompose {
		stop = s.Stop
	}
	if err := errors.Join(stop(s.t.Context(), n.Name), s.Start(s.t.Context(), n.Name)); err != nil {
		s.t.Error(err)
	}
}

// prune uses the engine's own socket, as an old cron job would.
func (s *site) prune(n node) {
	if r := s.run(n.Name, "", n.Engine, "docker", "system", "prune", "--force", "--volumes"); r.status != 0 {
		s.t.Errorf("prune on %s: %v", n.Name, r)
	}
}

// The second start skips the import, and is healthy. Whether Compose notices that depends on timing, so it is no reference here.
func TestFailedImportFailsUp(t *testing.T) {
	s := newSite(t, 1)
	s.load("store:1")
	shop := side{s, s.nodes, sent, "shop"}
	shop.save("import.sh", "sleep 1; echo syntax error; exit 1\n")
	shop.save("compose.yaml", `
services:
  db:
    image: localhost/store:1
    restart: always
    volumes: ["data:/data", "./import.sh:/docker-entrypoint-initdb.d/import.sh:ro"]
    healthcheck: {test: /entrypoint rows, interval: 1s, retries: 30}
volumes: {data: }
`)
	r := shop.up()
	if r.status <= 0 {
		t.Errorf("want up to fail, got %v", r)
	}
	if logs := shop.compose("logs"); !strings.Contains(r.String()+logs.stdout, "syntax error") {
		t.Errorf("want the import's error from up or logs, got %v\n%v", r, logs)
	}
}
