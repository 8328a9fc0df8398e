package databases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/repairs"
)

var shopServices = []string{"web", "api", "db", "files"}

// The services of testdata/plain. Clients call only the first.
const plainFront, plainApp, plainStore = "plain_front", "plain_app", "plain_store"

var calledServices = append([]string{plainFront}, shopServices...)

// trouble is a step of TestTroubles. It returns the name of what it has broken, or "" for routine work.
type trouble struct {
	name string
	run  func(*shop) (broken string, repair func())
}

var troubles = []trouble{
	{"port: wrong target of", func(s *shop) (string, func()) {
		return s.set("files", "--publish-rm 8080 --publish-add 8100:80", "--publish-rm 80 --publish-add 8100:8080")
	}},
	{"port: another one in", func(s *shop) (string, func()) { return s.set(s.anyService(), "--env-add PORT=8081", "--env-rm PORT") }},
	{"port: 80 is taken by", func(s *shop) (string, func()) {
		s.do(createService + "thief -p 80:8080 -e SAMPLE_ERRORS=100 meshd/sample")
		return "thief", func() { s.do("service rm thief") }
	}},
	{"process: all freeze in", func(s *shop) (string, func()) { return s.signal(syscall.SIGSTOP, 2) }},
	{"process: one freezes in", func(s *shop) (string, func()) { return s.signal(syscall.SIGSTOP, 1) }},
	{"process: all stop listening in", func(s *shop) (string, func()) { return s.signal(syscall.SIGUSR1, 2) }},
	{"setting: crashes", func(s *shop) (string, func()) {
		return s.set(s.anyService(), "--env-add SAMPLE_ERRORS=typo", "--env-rm SAMPLE_ERRORS")
	}},
	{"setting: errors in", func(s *shop) (string, func()) {
		return s.set(s.anyService(), "--env-add SAMPLE_ERRORS="+pick(s.rng, []string{"30", "60", "100"}), "--env-rm SAMPLE_ERRORS")
	}},
	{"setting: wrong route of", func(s *shop) (string, func()) {
		return s.set("web", "--label-add mesh.http.port=80", "--label-add mesh.http.port=8080")
	}},
	{"dependency: silent", func(s *shop) (string, func()) {
		server := pick(s.rng, []string{"provider", "name server"})
		s.stopped.Store(server, true)
		return server, s.stopped.Clear
	}},
	{"link: no packets of containers from", func(s *shop) (string, func()) {
		return s.breakLink(nodes, "udp dport 4789 drop; ip daddr != 198.18.0.0/15", "UDP port 4789") // in the tunnel, and without it
	}},
	{"link: loss on", func(s *shop) (string, func()) { return s.drop(nodes[1:], "numgen random mod 100 lt 50") }},
	{"link: loss in the tunnel of", func(s *shop) (string, func()) {
		return s.breakLink(nodes, "udp dport 4789 numgen random mod 100 lt 30", "of the probes get no response")
	}},
	{"link: no long packets from", func(s *shop) (string, func()) {
		return s.breakLink(nodes, "udp dport 4789 meta length gt 1400", "those of 1500 bytes do not")
	}},
	{"link: damaged checksums of", func(s *shop) (string, func()) { // as with vmxnet3; no packet matches the last condition
		const tunnelledTCP = "udp dport 4789 @th,224,16 0x0800 @th,312,8 6 "
		for _, node := range nodes {
			s.must(s.lab.Exec(node, exec.Command("ethtool", "-K", "eth0", "tx", "off")))
		}
		return s.breakLink(nodes, tunnelledTCP+"@ih,464,16 set 0x1234 meta length 0", "has a wrong checksum")
	}},
	{"rule: DOCKER-USER misses the tasks of", func(s *shop) (string, func()) {
		repairs.Provoke(s.t, s.lab.Name())
		s.must(s.lab.Exec("node3", exec.Command("sh", "-c", // the chain may exist
			"iptables -w -N DOCKER-USER; iptables -w -A DOCKER-USER -i br-+ -d 192.0.2.1 -j DROP; iptables -w -I FORWARD -j DOCKER-USER")))
		s.awaitOnlyProblem("machine_fault", "192.0.2.1")
		return "node3", func() {
			s.do("policy restrict 192.0.2.1/32")
			s.awaitCalm()
			s.must(s.lab.Exec("node3", exec.Command("sh", "-ec",
				"iptables -w -D FORWARD -j DOCKER-USER; iptables -w -F DOCKER-USER")))
			s.do("policy restrict --rm 192.0.2.1/32")
		}
	}},
	{"link: partition of", func(s *shop) (string, func()) {
		node, before := pick(s.rng, nodes[1:]), s.countContainers()
		s.must(s.lab.Partition(node))
		return node, func() {
			s.must(s.lab.Heal())
			s.require("the replaced tasks have ended", func(context.Context) error { // or the next trouble might pick one
				if now := s.countContainers(); now > before {
					return fmt.Errorf("%d containers instead of %d", now, before)
				}
				return nil
			})
		}
	}},
	{"disk: full in", func(s *shop) (string, func()) {
		var files []string
		for _, pid := range s.processesOf("api") {
			file := fmt.Sprintf("/proc/%d/root/data/order", pid)
			s.must(errors.Join(os.Symlink("/dev/full", file+"~"), os.Rename(file+"~", file)))
			files = append(files, file)
		}
		return "api", func() {
			for _, file := range files {
				os.Remove(file) // its task may have been replaced
			}
		}
	}},
	{"plain: errors in", func(s *shop) (string, func()) {
		service := pick(s.rng, []string{plainApp, plainStore})
		return s.set(service, "--env-add SAMPLE_ERRORS="+pick(s.rng, []string{"60", "100"}), "--env-rm SAMPLE_ERRORS")
	}},
	{"plain: another port in", func(s *shop) (string, func()) {
		return s.set(pick(s.rng, []string{plainApp, plainStore}), "--env-add PORT=8081", "--env-rm PORT")
	}},
	{"plain: a wrong name in", func(s *shop) (string, func()) {
		return s.set(plainApp, "--env-add SAMPLE_NEEDS=http://typo:8080/", "--env-add SAMPLE_NEEDS=http://store:8080/~/data/order")
	}},
	{"plain: a full disk in", func(s *shop) (string, func()) {
		data := fmt.Sprintf("/proc/%d/root/data/", s.processesOf(plainApp)[0])
		s.require("the disk is full", func(context.Context) error { // each request frees a block for a moment
			filler, err := os.OpenFile(data+"filler", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
			s.must(err)
			defer filler.Close()
			os.Remove(data + "order")
			filler.Write(make([]byte, 2<<20))
			if info, err := filler.Stat(); err != nil || info.Size() < 2<<20 {
				return errors.Join(errors.New("it has room"), err)
			}
			return nil
		})
		return plainApp, func() { s.must(os.Remove(data + "filler")) }
	}},
	{"plain: a frozen process in", func(s *shop) (string, func()) {
		service := pick(s.rng, []string{plainApp, plainStore})
		pid := s.processesOf(service)[0]
		s.must(syscall.Kill(pid, syscall.SIGSTOP))
		return service, func() { s.must(syscall.Kill(pid, syscall.SIGCONT)) }
	}},
	{"plain: a long start of", func(s *shop) (string, func()) {
		return s.set(plainStore, "--health-cmd false --health-interval 5s --health-start-period 1h", "--no-healthcheck")
	}},
	{"link: none between node3 and", func(s *shop) (string, func()) {
		broken, repair := s.drop(nodes[1:2], "ip daddr "+s.nodes["node3"].Address+" drop; ip daddr != 198.18.0.0/15")
		s.require("a problem names the link", func(context.Context) error {
			if named := s.named(); !strings.HasPrefix(cmp.Or(named["node2"], named["node3"]), "link_broken") {
				return fmt.Errorf("the problems are %q", named)
			}
			return nil
		})
		return broken, repair
	}},
	{"node: power cut of", func(s *shop) (string, func()) {
		node := pick(s.rng, nodes[1:])
		s.must(s.lab.Kill(s.t.Context(), node))
		return node, func() { s.must(s.lab.Start(s.t.Context(), node)) }
	}},
}

var routine = []trouble{
	work("update of web", updateService+"--force web", ""),
	work("update of api", updateService+"--force api", ""),
	work("update of db", updateService+"--force db", ""),
	work("update of a plain project", updateService+"--force "+plainApp, ""),
	work("scaling", "service scale -d files=4 api=1", "service scale files=2 api=2"),
	work("drain", "node update --availability drain node2", "node update --availability active node2"),
	work("an odd client", createService+"odd --constraint node.role==manager meshd/sample sample probe -every 200ms http://db:81/",
		"service rm odd"),
	work("a scanner", createService+"odd meshd/sample sample probe -every 200ms http://api:8080/.env", "service rm odd"),
	work("long polling", createService+"odd meshd/sample sample probe -every 200ms -timeout 1m http://api:8080/slow?for=20s&", "service rm odd"),
	{"routine: restart of meshd", func(s *shop) (string, func()) {
		s.restartDaemon(pick(s.rng, nodes[1:]), lab.Meshd, syscall.SIGTERM)
		return "", func() {}
	}},
}

func work(name, command, undo string) trouble {
	return trouble{"routine: " + name, func(s *shop) (string, func()) {
		s.do(command)
		return "", func() { s.do(cmp.Or(undo, "service ls")) }
	}}
}

func (s *shop) anyService() string { return pick(s.rng, shopServices) }

// set changes a service. The repair waits for its result.
func (s *shop) set(service, wrong, right string) (string, func()) {
	s.do(updateService + wrong + " " + service)
	return service, func() { s.do(updateService + "--detach=false " + right + " " + service) }
}

func (s *shop) countContainers() (n int) {
	for _, service := range calledServices {
		n += len(s.containersOf(service))
	}
	return n
}

// processesOf returns the processes of a service. The engines know them by other numbers.
func (s *shop) processesOf(service string) (pids []int) {
	all, err := os.ReadDir("/proc")
	s.must(err)
	for _, c := range s.containersOf(service) {
		for _, entry := range all {
			if groups, _ := os.ReadFile("/proc/" + entry.Name() + "/cgroup"); strings.Contains(string(groups), c.id) {
				pid, err := strconv.Atoi(entry.Name())
				s.must(err)
				pids = append(pids, pid)
			}
		}
	}
	if len(pids) == 0 {
		s.t.Fatalf("%s has no process", service)
	}
	return pids
}

// signal signals some replicas of a service.
func (s *shop) signal(signal syscall.Signal, replicas int) (string, func()) {
	service := s.anyService()
	pids := s.processesOf(service)
	for _, pid := range pids[:min(len(pids), replicas)] {
		s.must(syscall.Kill(pid, signal))
	}
	return service, func() { s.do(updateService + "--detach=false --force " + service) }
}

// drop lets one of some nodes lose the packets that match.
func (s *shop) drop(among []string, match string) (string, func()) {
	node := pick(s.rng, among)
	s.must(s.lab.Exec(node, exec.Command("nft",
		"table netdev trouble { chain out { type filter hook egress device eth0 priority 0; "+match+" drop; }; }")))
	return node, func() { s.must(s.lab.Exec(node, exec.Command("nft", "delete table netdev trouble"))) }
}

// breakLink is like drop, and waits for the problem that explains it.
func (s *shop) breakLink(among []string, match, says string) (string, func()) {
	node, repair := s.drop(among, match)
	s.awaitOnlyProblem("link_broken", says)
	return node, repair
}

// awaitOnlyProblem waits until exactly one problem has a reason and a text, and all others point to it.
func (s *shop) awaitOnlyProblem(reason, says string) {
	s.require("one problem says "+says, func(ctx context.Context) error {
		list, err := s.problemsAt(ctx, nodes[0])
		list = slices.DeleteFunc(list, func(p report.OpenProblem) bool {
			return p.Severity == "note" || strings.HasPrefix(p.Advice, "solve problem")
		})
		if len(list) != 1 || list[0].Reason != reason || !strings.Contains(list[0].Cause, says) {
			return errors.Join(fmt.Errorf("the problems are %+v", list), err)
		}
		return nil
	})
}
