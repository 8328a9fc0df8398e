package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/support/labname"
)

var (
	dataSeed    = flag.Int("e2e.data-seed", 0, "first seed of TestData")
	dataSeeds   = flag.Int("e2e.data-seeds", 0, "seeds of TestData for each client; 0: one for each kind of storage, with the clients in turn")
	dataRelease = flag.String("e2e.data-release", "", "commit whose daemons TestData runs, instead of those in bin")
)

// seedsInLab is the number of seeds that share a lab and its faults.
const seedsInLab = 25

// TestData deploys generated services with every kind of storage through each client, without a label of meshd. It then updates and scales
// them, and drains, cuts off, crashes and reboots nodes. The tasks keep a journal outside the cluster, which shows whether each has found
// the records of its predecessors.
func TestData(t *testing.T) {
	requireMachine(t)
	if *dataSeeds == 0 {
		runData(t, *dataSeed, len(storages), func(seed int) []string { return dataClients[(seed+seed/len(dataClients))%len(dataClients):][:1] })
	}
	for first := 0; first < *dataSeeds; first += seedsInLab {
		t.Run(fmt.Sprint("from seed ", *dataSeed+first), func(t *testing.T) {
			runData(t, *dataSeed+first, min(seedsInLab, *dataSeeds-first), func(int) []string { return dataClients })
		})
	}
}

// dataRun is a lab with subjects.
type dataRun struct {
	*cluster
	rng      *rand.Rand
	subjects []*subject
	journals string
	release  int
	// read is the number of lines of each journal that earlier steps have written.
	read map[*subject]int
}

func runData(t *testing.T, first, seeds int, clients func(seed int) []string) {
	r := &dataRun{cluster: prepare(t, labname.Of("e2edata")), rng: rand.New(rand.NewPCG(uint64(first), 0)), read: map[*subject]int{}}
	meshd := filepath.Join(r.bin, "meshd")
	if *dataRelease != "" {
		meshd = buildRelease(t, *dataRelease)
	}
	shares, own := t.TempDir(), t.TempDir()
	r.env = append(r.env, "MESHD="+withOwnDirectory(t, meshd, own))
	r.journals = r.systemDirectory()
	r.up("--nodes", "3", "--managers", "1")
	r.makeImages()
	var directories []string
	for seed := first; seed < first+seeds; seed++ {
		for _, client := range clients(seed) {
			s := newSubject(client, seed, shares, own)
			r.subjects, directories = append(r.subjects, s), append(directories, own+"/"+s.fullName())
			r.must("mkdir", filepath.Join(shares, s.fullName()))
		}
	}
	for _, n := range r.nodes() {
		const script = `for d; do mkdir -p $d && touch -d yesterday $d/rows; done`
		r.must(slices.Concat([]string{"meshctl", "lab", "exec", "--name", r.name, n.Name, "--", "sh", "-c", script, "sh"}, directories)...)
	}
	steps := []dataStep{{"scale", r.scale, false}, {"drain", r.drain, true}, {"partition", r.partition, true}, {"crash", r.crash, false},
		{"reboot", r.reboot, true}, {"scale", r.scale, false}}
	r.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	// A task that writes only when it stops has shown no data before its first update.
	update := dataStep{"update", r.update, false}
	for _, step := range slices.Concat([]dataStep{{"deploy", r.update, false}, update}, steps, []dataStep{update}) {
		step.do([]string{"node2", "node3"}[r.rng.IntN(2)])
		r.settle(step.name, func(*subject) bool { return true })
		for _, s := range r.subjects {
			r.checkJournal(s, step)
		}
		if step.name == "deploy" {
			r.checkSpread()
		}
	}
}

// withOwnDirectory returns a script that starts meshd, after it has given the node its own files at a path. These last through reboots.
func withOwnDirectory(t *testing.T, meshd, path string) string {
	dir := t.TempDir()
	script := fmt.Sprintf(`#!/bin/sh -e
own=%s/$(hostname)
mountpoint -q %[2]s || { mkdir -p -m 777 $own; mount --bind $own %[2]s; }
exec %s "$@"
`, dir, path, meshd)
	err := os.WriteFile(dir+"/meshd", []byte(script), 0o755)
	if err != nil {
		t.Fatal(err)
	}
	return dir + "/meshd"
}

// dataStep changes the cluster, and ends with all nodes in service.
type dataStep struct {
	name string
	do   func(node string)
	// failsOver says that a node is away meanwhile.
	failsOver bool
}

// systemDirectory returns a directory that all nodes see, and that holds no service on one of them.
func (r *dataRun) systemDirectory() string {
	dir, err := os.MkdirTemp("/dev/shm", r.name)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (c *cluster) makeImages() {
	c.loadSample()
	c.mustDocker("node1", "create", "--name", "template", image)
	c.mustDocker("node1", "commit", "--change", "VOLUME /data", "template", withVolume)
	c.mustDocker("node1", "commit", "--change", "VOLUME /bin", "template", withFiles)
	c.mustDocker("node1", "rm", "template")
	archive := filepath.Join(c.t.TempDir(), "images.tar")
	c.mustDocker("node1", "save", "--output", archive, withVolume, withFiles)
	c.must("meshctl", "lab", "load", "--name", c.name, archive)
}

func (r *dataRun) update(string) {
	for _, client := range dataClients {
		r.deploy(client)
	}
	r.release++
}

func (r *dataRun) scale(string) {
	args := []string{"service", "scale", "--detach"}
	for _, s := range r.subjects {
		if s.scales && (len(r.subjects) < seedsInLab || r.rng.IntN(2) == 0) {
			s.count = 3 - s.count
			args = append(args, fmt.Sprint(s.fullName(), "=", s.count))
		}
	}
	r.mustDocker("node1", args...)
}

func (r *dataRun) drain(node string) {
	r.mustDocker("node1", "node", "update", "--availability", "drain", node)
	r.settleWithout(node)
	r.mustDocker("node1", "node", "update", "--availability", "active", node)
}

func (r *dataRun) partition(node string) {
	r.must("meshctl", "lab", "partition", "--name", r.name, node)
	r.eventually("the node is down", func() error { return readyNodes(r.cluster, "node1", 2) })
	r.settleWithout(node)
	r.must("meshctl", "lab", "heal", "--name", r.name)
	r.eventually("the node is back", func() error { return readyNodes(r.cluster, "node1", 3) })
}

func (r *dataRun) crash(node string) {
	if ids := strings.Fields(r.mustDocker(node, "ps", "--quiet")); len(ids) > 0 {
		r.docker(node, append([]string{"kill"}, ids...)...) // a helper may have ended
	}
}

func (r *dataRun) reboot(node string) {
	r.must("meshctl", "lab", "kill", "--name", r.name, node)
	r.eventually("the node is down", func() error { return readyNodes(r.cluster, "node1", 2) })
	r.settleWithout(node)
	r.must("meshctl", "lab", "start", "--name", r.name, node)
	r.eventually("the node is back", func() error { return readyNodes(r.cluster, "node1", 3) })
}

// settleWithout waits until the services that must move have left a node, and each other one has moved or says why it waits.
func (r *dataRun) settleWithout(node string) {
	r.settle("without "+node, (*subject).mustMove, r.mustDocker("node1", "node", "inspect", "--format", "{{.ID}}", node))
}

// quietTime lets a task write late, and its node notice that.
const quietTime = 3 * time.Second

// settle waits until no task has changed for quietTime. All replicas of the subjects for which full is true must run, and not on away.
func (r *dataRun) settle(what string, full func(*subject) bool, away ...string) {
	r.t.Helper()
	var last uint64
	var since time.Time
	r.within(patience+time.Duration(len(r.subjects))*5*time.Second, what+": the cluster is quiet", func() error {
		list, err := callAPI(r.cluster, "node1", func(ctx context.Context, api *client.Client) (client.TaskListResult, error) {
			return api.TaskList(ctx, client.TaskListOptions{})
		})
		running, waiting, newest := map[string]int{}, map[string]int{}, uint64(0)
		for _, tk := range list.Items {
			newest = max(newest, tk.Version.Index)
			name, state := filepath.Base(tk.Spec.ContainerSpec.Args[4]), tk.Status.State
			current := slices.Contains(tk.Spec.ContainerSpec.Env, fmt.Sprint("RELEASE=", r.release-1))
			switch wanted := tk.DesiredState == swarm.TaskStateRunning || tk.DesiredState == swarm.TaskStateReady; {
			case slices.Contains(away, tk.NodeID):
			case state == swarm.TaskStateRunning && (!wanted || !current):
				err = errors.Join(err, fmt.Errorf("an earlier task of %s runs", name))
			case state == swarm.TaskStateRunning:
				running[name]++
			case wanted && tk.Status.Err != "" && !strings.Contains(tk.Status.Err, "in progress"):
				waiting[name]++
			}
		}
		for _, s := range r.subjects {
			want, got := s.count, running[s.fullName()]
			if want == 0 {
				want = 3 - len(away)
			}
			if got != want && (full(s) || got+waiting[s.fullName()] == 0) {
				err = errors.Join(err, fmt.Errorf("%d of %d tasks of %s run, and %d wait with a reason",
					got, want, s.fullName(), waiting[s.fullName()]))
			}
		}
		if err != nil || newest != last {
			last, since = newest, time.Now()
		}
		if err == nil && time.Since(since) < quietTime {
			err = errors.New("tasks have just changed")
		}
		return err
	})
}

// checkSpread fails the test if the replicas of a service without data of its own are on one node.
func (r *dataRun) checkSpread() {
	for _, s := range r.subjects {
		if tasks := r.tasks("node1", s.fullName()); s.mustMove() && len(tasks) == 2 && tasks[0].Node == tasks[1].Node {
			r.t.Errorf("seed %d: both replicas of %s are on %s", s.seed, s.fullName(), tasks[0].Node)
		}
	}
}

// checkJournal compares what the tasks of a step have seen with the records that were acknowledged when they began.
func (r *dataRun) checkJournal(s *subject, step dataStep) {
	text, err := os.ReadFile(filepath.Join(r.journals, s.fullName()))
	if err != nil {
		r.t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	acknowledged, expected := map[string][]string{}, map[string][]string{} // by slot, and by task
	owners := map[string]string{}                                          // the newest task of each slot
	for i, line := range lines {
		words := strings.Fields(line)
		slot, task, node, event, numbers := words[0], words[1], words[2], words[3], words[4:]
		if s.promise == allRecords {
			slot = ""
		}
		switch event {
		case "begins":
			expected[task], owners[slot] = slices.Clone(acknowledged[slot]), task
		case "wrote":
			if s.promise == allRecords || owners[slot] == task { // or its replica has failed over
				acknowledged[slot] = append(acknowledged[slot], numbers...)
			}
		case "overlaps":
			if i >= r.read[s] {
				r.t.Errorf("seed %d, %s: task %s of %s is a second writer on %s", s.seed, step.name, task, s.fullName(), node)
			}
		case "sees":
			missing := slices.DeleteFunc(expected[task], func(n string) bool { return slices.Contains(numbers, n) })
			if len(missing) == 0 || s.promise == noRecords {
				continue
			}
			allowed := step.failsOver && s.promise == slotRecords && s.mustMove()
			acknowledged[slot] = numbers
			if i >= r.read[s] && !allowed {
				r.t.Errorf("seed %d, %s: task %s of %s lacks %d records on %s:\n%s", s.seed, step.name, task, s.fullName(), len(missing), node, text)
			}
		}
	}
	r.read[s] = len(lines)
}
