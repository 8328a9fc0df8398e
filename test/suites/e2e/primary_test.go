package e2e

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// elections has a service db with three tasks. Each says that it is the primary while it is not sick.
type elections struct {
	*cluster
	// ways has a command for each way into the service, which takes a path at the end of its last word.
	ways map[string][]string
}

// TestPrimary changes the primary in a seeded order, and asks the tasks whom each way reaches.
func TestPrimary(t *testing.T) {
	requireMachine(t)
	c := prepare(t, labname.Of("e2eprimary"))
	c.wrap("meshd")("node3", "--datapath bridge")
	c.up("--nodes", "3", "--managers", "1")
	c.loadSample()
	c.typed("docker network create -d overlay inner")
	c.service("db", 3, "--network", "inner", "--hostname", "db-{{.Task.Slot}}", "-p", "8080:8080", "--stop-grace-period", "1s",
		"-p", "mode=host,published=8081,target=8080", "-l", "mesh.primary=http://:8080/healthz", "-l", "mesh.http.host=db.test",
		"-l", "mesh.http.tls=off")
	c.service("app", 3, "--network", "inner", "--replicas-max-per-node", "1")
	e := newElections(c)

	now := e.primary()
	e.leadsTo(now) // although all three pass
	seed := long.Seed()
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range inLongRun(3, 1) {
		next := 1 + (now+rng.IntN(2))%3
		direct := e.waiting(map[string][]string{"its own address": e.from("node1", fmt.Sprintf("%d.db", now))})
		waiting := e.waiting(e.ways)
		e.only(0)
		e.leadsTo(0) // the primary first keeps its clients for some seconds
		e.areReset(waiting)
		c.refused(c.meshctl("node1", "service", "exec", "db", "true"), "has no primary")
		c.typed("docker service update --update-monitor 1ms db | grep -m 10 -c 'no task passes' | grep -x 10") // it keeps waiting
		e.only(next)
		e.leadsTo(next)
		e.say(now, "well")
		time.Sleep(time.Second)
		e.leadsTo(next)
		if len(direct["its own address"]) > 0 {
			t.Errorf("a connection to %d.db has ended", now)
		}
		now = next
	}
	app := c.taskOf("app", "node1")
	if own := c.gives(app, 1, fmt.Sprintf("%d.db", now)); slices.Contains(c.gives(app, 2, "replicas.db"), own[0]) {
		t.Error("replicas.db has the primary")
	}
	c.gives(app, 3, "tasks.db")
	c.prints(c.meshctl("node1", "service", "exec", "db", "sample", "get", "127.0.0.1:8080/?hostname"), fmt.Sprint("db-", now))
	if events := c.swarmEvents("node1"); !strings.Contains(events, fmt.Sprintf(`"primary.new":"db.%d.`, now)) {
		t.Errorf("no event tells of the primary:\n%s", events)
	}

	c.typed("meshctl service update --force --update-parallelism 0 --update-monitor 1s " +
		"--label-add 'mesh.primary=sample get 127.0.0.1:8080/healthz' db")
	started := func(slot int) string {
		return c.mustDocker("node1", "inspect", "-f", "{{.CreatedAt.UnixNano}}", e.slot(slot).ID)
	}
	if last := max(started(1), started(2), started(3)); started(now) != last {
		t.Errorf("the primary in slot %d was not updated last", now)
	}
	if long.Run() {
		e.troubles()
	}
}

func (e elections) troubles() {
	problem := func(text string) {
		e.within(2*time.Minute, "a problem says: "+text, func() error {
			if all := fmt.Sprint(e.openProblems()); !strings.Contains(all, text) {
				return fmt.Errorf("got %s", all)
			}
			return nil
		})
	}
	problem("several primaries")
	e.exits(1, "service update --label-add mesh.primary=./missing db", "the command is missing")
	problem("has no primary")
	e.typed("docker service update --label-add mesh.primary=http://:8080/healthz db")
	e.refused(e.docker("node1", "service", "update", "--label-add", "mesh.primary=http://:8009/", "db"), "paused because no task passes")
	e.typed("meshctl service update --label-add mesh.primary=http://:8080/healthz db")

	slotOn := func(node string) int {
		return 1 + slices.IndexFunc([]int{1, 2, 3}, func(s int) bool { return e.slot(s).Node == node })
	}
	first, second, third := slotOn("node1"), slotOn("node2"), slotOn("node3")
	e.only(third)
	e.leadsTo(third)
	delete(e.ways, "name from node3")
	waiting := e.waiting(e.ways)
	e.must("meshctl", "lab", "kill", "--name", e.name, "node3")
	e.areReset(waiting) // with a new primary, the proxy would repeat its requests there
	e.say(second, "well")
	e.leadsTo(second)

	e.say(first, "well")
	e.typed("meshctl service scale --detach db=1")
	e.running("node1", "db", 1)
	own := e.slot(second)
	e.must("meshctl", "lab", "kill", "--name", e.name, "node1")
	e.ways = map[string][]string{"without managers": e.ways["name from node2"]}
	for _, step := range []struct {
		state string
		want  int
	}{{"well", second}, {"sick", 0}, {"well", second}} {
		e.post(own, step.state)
		e.waysLeadTo(step.want)
	}
}

func newElections(c *cluster) elections {
	outside := func(args ...string) []string {
		return append([]string{"ip", "netns", "exec", c.name + "-client", "curl", "-fsS"}, args...)
	}
	e := elections{c, map[string][]string{
		"forward":  {"curl", "-fsS", c.forward("0:db:8080")},
		"route":    outside("-H", "Host: db.test", c.address("node2")),
		"port":     outside(c.address("node1") + ":8080"),
		"loopback": {"meshctl", "lab", "exec", "--name", c.name, "node2", "--", "curl", "-fsS", "127.0.0.1:8080"},
	}}
	for _, node := range []string{"node1", "node2", "node3"} {
		e.ways["name from "+node] = e.from(node, "db")
	}
	return e
}

func (e elections) from(node, host string) []string {
	app := e.taskOf("app", node)
	return strings.Fields(fmt.Sprintf("docker -H unix://%s exec %s.%s sample get -timeout 1h %s:8080", e.socket(node), app.Name, app.ID, host))
}

func withPath(command []string, path string) []string {
	out := slices.Clone(command)
	out[len(out)-1] += path
	return out
}

func (e elections) slot(number int) task {
	all := e.tasks("node1", "db")
	i := slices.IndexFunc(all, func(t task) bool { return t.Name == fmt.Sprint("db.", number) })
	if i < 0 {
		e.t.Fatalf("slot %d is not among %v", number, all)
	}
	return all[i]
}

// primary returns the slot that "service ps" shows as the primary.
func (e elections) primary() (slot int) {
	e.eventually("service ps shows a primary", func() (err error) {
		out := e.meshctl("node1", "service", "ps", "--format", "{{.Name}} {{.CurrentState}}", "db").String()
		before, _, _ := strings.Cut(out, " Running (primary)")
		slot, err = strconv.Atoi(before[strings.LastIndex(before, ".")+1:])
		return err
	})
	return slot
}

func (e elections) post(t task, state string) {
	e.script(t.Node, fmt.Sprintf("nsenter -t %d -n curl -fsS -XPOST 127.0.0.1:8080/%s", e.pid(t), state))
}

func (e elections) say(slot int, state string) { e.post(e.slot(slot), state) }

// only lets one slot pass the check, or none.
func (e elections) only(slot int) {
	for s := 1; s <= 3; s++ {
		e.say(s, map[bool]string{true: "well", false: "sick"}[s == slot])
	}
}

// leadsTo checks all ways, and the ports in mode host.
func (e elections) leadsTo(slot int) {
	e.t.Helper()
	e.waysLeadTo(slot)
	for _, t := range e.tasks("node1", "db") {
		if addr := e.address(t.Node) + ":8081"; t.Name == fmt.Sprint("db.", slot) {
			e.answers(addr)
		} else {
			e.refuses(addr)
		}
	}
}

// waysLeadTo waits until several calls in a row reach a slot, or are refused if that is zero.
func (e elections) waysLeadTo(slot int) {
	e.t.Helper()
	for name, way := range e.ways {
		e.eventually(fmt.Sprintf("%s leads to slot %d", name, slot), func() error {
			for range 3 {
				r := e.run(e.t, name, append([]string{"timeout", "5"}, e.resolve(withPath(way, "/?hostname"))...)...)
				timedOut := r.code == 124
				if slot == 0 && (r.code == 0 || timedOut) || slot > 0 && !strings.Contains(r.String(), fmt.Sprint("db-", slot)) {
					return fmt.Errorf("got %v", r)
				}
			}
			return nil
		})
	}
}

// waiting starts requests that get no response. Each channel gets the output when its client ends.
func (e elections) waiting(ways map[string][]string) map[string]chan string {
	primary := e.slot(e.primary())
	path := "/slow?for=1h&" + strings.Repeat("x", 10_000) // its size tells a request from checks and from idle connections of the proxy
	open := func() []string {
		list := fmt.Sprintf("nsenter -t %d -n ss -HOtni state established sport 8080", e.pid(primary))
		return strings.Fields(e.on(primary.Node, "sh", "-c", list+" | grep -E 'bytes_received:[0-9]{5}' | awk '{print $4}'").out)
	}
	before, ended := open(), map[string]chan string{}
	for name, way := range ways {
		args, done := e.resolve(withPath(way, path)), make(chan string, 1)
		ended[name] = done
		go func() {
			out, _ := exec.CommandContext(e.t.Context(), args[0], args[1:]...).CombinedOutput()
			done <- string(out)
		}()
	}
	e.eventually("the requests have arrived", func() error {
		if from := slices.DeleteFunc(open(), func(peer string) bool { return slices.Contains(before, peer) }); len(from) < len(ways) {
			return fmt.Errorf("the primary has only those from %v", from)
		}
		return nil
	})
	time.Sleep(time.Second)
	for name, done := range ended {
		if len(done) > 0 {
			e.t.Fatalf("%s has ended early: %s", name, <-done)
		}
	}
	return ended
}

func (e elections) areReset(waiting map[string]chan string) {
	e.t.Helper()
	limit := time.After(inLongRun(12*time.Second, patience)) // on an idle machine, less than the clients' own keepalives
	for name, done := range waiting {
		select {
		case <-done:
		case <-limit:
			e.t.Fatalf("%s still waits for the former primary", name)
		}
	}
}
