package databases

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

var (
	seedFlag   = flag.Uint64("apps.seed", 0, "seed of the faults; 0: a fixed one, or a new one in the long run")
	faultsFlag = flag.Int("apps.faults", len(kinds), "number of faults; the default is one of each kind")
)

func TestMain(m *testing.M) {
	flag.DurationVar(&patience, "apps.patience", patience, "timeout of each wait")
	os.Exit(labtest.Run(m))
}

// chooseSeed returns the seed of a drill, or skips it if it cannot run. Drills mostly wait, and so run beside each other.
func chooseSeed(t *testing.T) uint64 {
	need.Lab(t)
	need.Full(t)
	if *stepsFlag == 0 { // the operator's disks change PATH
		t.Parallel()
	}
	return cmp.Or(*seedFlag, long.Seed())
}

func TestDrills(t *testing.T) {
	seed := chooseSeed(t)
	repeat := fmt.Sprintf("to repeat these faults: -apps.seed=%d -apps.faults=%d", seed, *faultsFlag)
	t.Log(repeat)

	d := newDrill(t, services...)
	var history []string
	defer func() {
		if err := d.checkVolumes(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			d.dump()
			t.Logf("faults so far:\n%s\n%s", strings.Join(history, "\n"), repeat)
		}
	}()
	d.install()
	d.checkProxies()
	d.check()
	for round := range slices.Chunk(plan(seed, *faultsFlag), len(kinds)) {
		if t.Failed() || d.checkVolumes() != nil {
			return
		}
		for _, f := range round {
			history = append(history, fmt.Sprintf("%s fault %d: %s", time.Now().UTC().Format(time.TimeOnly), len(history)+1, f.name))
			t.Log(history[len(history)-1])
			f.run(d)
			if !d.awaitRecovery() {
				break
			}
		}
		d.check()
	}
}

func TestPlanFollowsTheSeed(t *testing.T) {
	names := func(seed uint64, n int) (out []string) {
		for _, f := range plan(seed, n) {
			out = append(out, f.name)
		}
		return out
	}
	long := names(7, 200)
	if short := names(7, 30); !slices.Equal(short, long[:30]) {
		t.Errorf("30 faults are %q, want the first of 200 with the same seed: %q", short, long[:30])
	}
	if slices.Equal(names(8, 200), long) {
		t.Error("two seeds give the same faults")
	}
}
