package swarmapi

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

var (
	seedFlag      = flag.Int("swarm.seed", 0, "the first sequence")
	sequencesFlag = flag.Int("swarm.sequences", long.Size(len(stories), 100), "the number of sequences")
	binFlag       = flag.String("swarm.bin", need.Path("bin"), "absolute path of the directory with meshd")
)

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

// cluster has the sockets of a manager and of a worker.
type cluster struct {
	name    string
	sockets [2]string
}

func startLab(t *testing.T, purpose string, engineSwarm bool) []lab.NodeInfo {
	l := labtest.Start(t, lab.Options{
		Name: labname.Of(purpose), Nodes: 2, Managers: 1, EngineBridge: true, EngineSwarm: engineSwarm, Meshd: *binFlag + "/meshd",
	}, nil)
	if engineSwarm {
		labtest.Must(t, l.AddMeshd(t.Context()))
	}
	l.LoadBuilt(t, "sample.tar")
	return l.Nodes(t)
}

func TestLikeSwarm(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	both, alone := startLab(t, "swarm", true), startLab(t, "alone", false)
	clusters := []cluster{
		{"swarm", [2]string{both[0].Engine, both[1].Engine}},
		{"beside", [2]string{both[0].Socket, both[1].Socket}},
		{"alone", [2]string{alone[0].Socket, alone[1].Socket}},
	}
	found, compared := map[string][]string{}, 0
	for seed := *seedFlag; seed < *seedFlag+*sequencesFlag; seed++ {
		story, runs := stories[seed%len(stories)], make([]*run, len(clusters))
		var all sync.WaitGroup
		for i, c := range clusters {
			runs[i] = newRun(t, c, i, seed, rand.New(rand.NewPCG(uint64(seed), 0)))
			all.Go(func() { defer runs[i].cleanUp(); story.tell(runs[i]) })
		}
		all.Wait()
		compared += len(runs[0].seen)
		for _, r := range runs[1:] {
			for _, d := range differences(runs[0].seen, r.seen) {
				found[d.field()] = append(found[d.field()], fmt.Sprintf("seed %d, %s, %v", seed, r.name, d))
			}
		}
	}
	for _, field := range slices.Sorted(maps.Keys(found)) {
		t.Errorf("%d differences, such as: %s", len(found[field]), found[field][0])
	}
	if t.Logf("%d fields compared", compared); compared < 20**sequencesFlag {
		t.Error("want more of them")
	}
}
