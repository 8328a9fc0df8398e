package consensus

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// crashDir is set in the process that will be killed.
const crashDir = "MESHD_TEST_CRASH_DIR"

// A manager is killed at a random moment while it writes entries and snapshots. After a restart
// it has all writes that it acknowledged.
func TestKilledManagerKeepsAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(crashDir); dir != "" {
		writeUntilKilled(t, dir)
		return
	}
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	dir := t.TempDir()
	acked := map[string]bool{}
	for round := range 4 {
		for _, name := range killedAfter(t, dir, 1+rng.IntN(150), time.Duration(rng.IntN(20))*time.Millisecond) {
			acked[name] = true
		}
		p := reopen(t, dir)
		for name := range acked {
			if !has(p.store, name) {
				t.Errorf("round %d: acknowledged write %s is lost", round, name)
			}
		}
		t.Logf("round %d: %d acknowledged, %d there", round, len(acked), count(p.store))
		p.down()
	}
	if len(acked) < 5 {
		t.Errorf("only %d writes in total", len(acked))
	}
}

// reopen starts the only manager of a cluster from dir and waits until it has applied its whole
// log.
func reopen(t *testing.T, dir string) *peer {
	t.Helper()
	c := newTCPCluster(t, 0)
	p := c.prepare("node1", dir)
	_, err := os.Stat(filepath.Join(p.dir, logFile))
	fresh := os.IsNotExist(err)
	c.start(p)
	c.peers = append(c.peers, p)
	if fresh {
		noError(t, p.Bootstrap())
	}
	eventually.True(t, "it leads and has everything", func() bool { return p.Barrier(ctx(t)) == nil })
	return p
}

// writeUntilKilled writes as fast as possible and prints each acknowledged write.
func writeUntilKilled(t *testing.T, dir string) {
	p := reopen(t, dir)
	for i := 0; ; i++ {
		name := fmt.Sprintf("%d-%d", os.Getpid(), i)
		_, err := p.Propose(t.Context(), createConfig(name))
		noError(t, err)
		fmt.Println("acknowledged", name)
		if i%20 == 19 {
			noError(t, p.Snapshot())
		}
	}
}

// killedAfter runs this test as a separate process and kills it some time after the given number
// of writes. It returns the acknowledged writes.
func killedAfter(t *testing.T, dir string, writes int, more time.Duration) (acked []string) {
	t.Helper()
	self, err := os.Executable()
	noError(t, err)
	cmd := exec.Command(self, "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), crashDir+"="+dir)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	giveUp := time.AfterFunc(2*time.Minute, func() { cmd.Process.Kill() })
	defer giveUp.Stop()
	in := bufio.NewScanner(out)
	var rest []string
	for in.Scan() {
		name, is := strings.CutPrefix(in.Text(), "acknowledged ")
		if !is {
			rest = append(rest, in.Text())
			continue
		}
		if acked = append(acked, name); len(acked) == writes {
			time.AfterFunc(more, func() { cmd.Process.Kill() })
		}
	}
	_, _ = io.Copy(io.Discard, out)
	if err := cmd.Wait(); err == nil || len(acked) < writes {
		t.Fatalf("the process exited after %d writes: %v\n%s", len(acked), err, strings.Join(rest, "\n"))
	}
	return acked
}
