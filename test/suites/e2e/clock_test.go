package e2e

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

var (
	clockSteps    = flag.Int("clock.steps", long.Size(2, 20), "number of steps of TestClockSteps")
	clockManagers = flag.String("clock.managers", "1", "number of managers of TestClockSteps")
)

// shiftClock gives the wall clock of a node's meshd an offset. All nodes share the machine's clock, so it changes a constant of time.Now
// in the memory of that process.
func (c *cluster) shiftClock(node string, offset time.Duration) {
	c.t.Helper()
	const epoch = 2682288000 // unixToInternal - minWall
	process := "/proc/" + strings.TrimSpace(c.must("pgrep", "-of", "meshd --socket /run/meshd/"+c.name+"/"+node+"/meshd.sock"))
	program, err := elf.Open(process + "/exe")
	if err != nil {
		c.t.Fatal(err)
	}
	defer program.Close()
	section, constant := program.Section(".text"), binary.LittleEndian.AppendUint32(nil, epoch)
	code, _ := section.Data()
	if runtime.GOARCH != "amd64" || program.Type != elf.ET_EXEC || bytes.Count(code, constant) != 1 {
		c.t.Skip("cannot find the constant of time.Now in this build")
	}
	memory, err := os.OpenFile(process+"/mem", os.O_WRONLY, 0)
	if err != nil {
		c.t.Skip(err)
	}
	defer memory.Close()
	shifted := binary.LittleEndian.AppendUint32(nil, uint32(epoch+int64(offset.Seconds())))
	if _, err := memory.WriteAt(shifted, int64(section.Addr)+int64(bytes.Index(code, constant))); err != nil {
		c.t.Skip("the kernel forbids changes to the code of a process:", err)
	}
}

// TestClockSteps gives a node a wrong clock during an update. Afterwards, nodes must connect anew, and updates must complete.
func TestClockSteps(t *testing.T) {
	requireMachine(t)
	const day = 24 * time.Hour
	type step struct {
		node   string
		offset time.Duration
	}
	steps, rng := []step{{"node1", 50 * day}, {"node1", -30 * time.Minute}}, rand.New(rand.NewPCG(1, 2))
	for len(steps) < *clockSteps {
		size := []time.Duration{time.Minute, 5 * time.Hour, 50 * day, 3650 * day}[rng.IntN(4)]
		steps = append(steps, step{fmt.Sprint("node", 1+rng.IntN(2)), size * time.Duration(2*rng.IntN(2)-1)})
	}
	c := up(t, labname.Of("clock"), "--nodes", "3", "--managers", *clockManagers)
	c.loadSample()
	c.create("web", "--replicas", "2", "--update-delay", "1s", "--update-monitor", "1s", image)
	c.running("node1", "web", 2)
	for _, s := range steps {
		t.Logf("the clock of %s is off by %v", s.node, s.offset)
		c.shiftClock(s.node, s.offset)
		c.meshctl("node1", "service", "update", "-d", "--force", "web") // it may be refused
		tick.Sleep(t.Context(), 12*time.Second)                         // nodes look at their certificates every ten seconds
		c.shiftClock(s.node, 0)
		c.signal("node3", lab.Meshd, syscall.SIGTERM)
		if err := c.lab().Start(t.Context(), "node3"); err != nil {
			t.Fatal(err)
		}
		c.within(2*time.Minute, "all nodes are ready", func() error {
			if r := c.meshctl("node1", "net", "peers", "node3"); r.code != 0 { // only a new session leads there
				return fmt.Errorf("%v", r)
			}
			if r := c.meshctl("node1", "node", "ls", "--format", "{{.Status}}"); strings.Count(r.out, "Ready") != 3 {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
		c.mustMeshctl("service", "update", "-d", "--force", "web")
		c.within(2*time.Minute, "the update completes", func() error {
			if r := c.meshctl("node1", "service", "inspect", "--format", "{{.UpdateStatus.State}}", "web"); !strings.Contains(r.out, "completed") {
				return fmt.Errorf("%v\n%v", r, c.meshctl("node1", "service", "ps", "web"))
			}
			return nil
		})
		c.running("node1", "web", 2)
	}
}
