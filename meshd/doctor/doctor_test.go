package doctor

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/overlay"
)

// level returns the level and the text of the finding with this check.
func level(findings []Finding, check string) (Level, string) {
	for _, f := range findings {
		if f.Check == check {
			return f.Level, f.Says
		}
	}
	return "", ""
}

// two returns the reports of two nodes that reach each other.
func two() []Report {
	open := overlay.Arrival{Small: true, Full: true, Size: 1500}
	return []Report{
		{Node: "a", Hostname: "one", Ways: []Connection{{Peer: "b", Addr: netip.MustParseAddr("192.0.2.2"), Arrived: open}}},
		{Node: "b", Hostname: "two", Ways: []Connection{{Peer: "a", Addr: netip.MustParseAddr("192.0.2.1"), Arrived: open}}},
	}
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name, check, says string
		harm              func([]Report)
	}{
		{"nothing", "", "", func([]Report) {}},
		{"tunnel", "overlay", "two -> one: no tunnel packet arrives at UDP port 4789", func(r []Report) {
			r[0].Ways[0].Arrived = overlay.Arrival{}
		}},
		{"MTU", "MTU", "one -> two: small packets arrive, those of 1500 bytes do not", func(r []Report) { r[1].Ways[0].Arrived.Full = false }},
		{"gossip", "gossip", "one -> two: UDP: late", func(r []Report) { r[0].Ways[0].GossipUDP = "late" }},
		{"gossip's streams", "gossip", "one -> two: TCP: shut", func(r []Report) { r[0].Ways[0].GossipTCP = "shut" }},
		{"control", "control", "two -> one: shut", func(r []Report) { r[1].Ways[0].Control = "shut" }},
		{"another source", "overlay", "two -> one: tunnel packets come from 192.0.2.9 instead of 192.0.2.2, and are dropped as those of an unknown sender", func(r []Report) {
			r[0].Ways[0].Arrived = overlay.Arrival{Source: netip.MustParseAddr("192.0.2.9")}
		}},
		{"the machine's firewall", "overlay", "two -> one: tunnel packets reach the machine, but are dropped there", func(r []Report) {
			r[0].Ways[0].Arrived = overlay.Arrival{Source: r[0].Ways[0].Addr}
		}},
		{"wrong address", "address", "one -> two: no port responds at 192.0.2.2; TCP: late", func(r []Report) {
			r[0].Ways[0].GossipTCP, r[0].Ways[0].GossipUDP, r[1].Ways[0].GossipUDP, r[1].Ways[0].Arrived = "late", "late", "late", overlay.Arrival{}
		}},
		{"WireGuard", "encryption", "two -> one: there is a WireGuard session, but no packet arrives through it", func(r []Report) {
			r[0].Ways[0].Encrypted, r[1].Ways[0].Encrypted = &overlay.Arrival{}, &overlay.Arrival{Full: true}
		}},
		{"WireGuard's MTU", "MTU", "two -> one: through WireGuard, small packets arrive, those of 1440 bytes do not", func(r []Report) {
			r[0].Ways[0].Encrypted, r[1].Ways[0].Encrypted = &overlay.Arrival{Small: true, Size: 1440}, &overlay.Arrival{Full: true}
		}},
		{"a peer that sends nothing through WireGuard", "", "", func(r []Report) { r[0].Ways[0].Encrypted = &overlay.Arrival{} }},
		{"a node without a report", "", "", func(r []Report) { r[1] = Report{Node: "b", Error: "down"}; r[0].Ways[0].Arrived = overlay.Arrival{} }},
	} {
		t.Run(c.name, func(t *testing.T) {
			reports := two()
			c.harm(reports)
			found := CompareConnections(reports, 4789, 7946)
			if c.check == "" {
				if len(found) > 1 || len(found) == 1 && found[0].Level != OK {
					t.Errorf("found %+v", found)
				}
				return
			}
			if len(found) != 1 || found[0].Check != c.check || found[0].Says != c.says || found[0].Level != Problem || found[0].Advice == "" {
				t.Errorf("found %+v", found)
			}
		})
	}
}

func TestJudgeWorker(t *testing.T) {
	r := Report{Hostname: "two", Ways: []Connection{{Peer: "a", Hostname: "one", Control: "shut"}}}
	if found := WorkerConnections(r); len(found) != 2 || found[0].Says != "two -> one: shut" || found[1].Level != Skipped {
		t.Errorf("found %+v", found)
	}
}

// A connection counts as working if it worked in at least one of several examinations.
func TestLaterExaminationsImproveReports(t *testing.T) {
	first, later := two(), two()
	first[0].Ways[0].Arrived, first[0].Ways[0].GossipUDP = overlay.Arrival{}, "late"
	first[1].Ways[0].Control, later[1].Ways[0].Control = "shut", "shut"
	MergeReports(first, later)
	found := CompareConnections(first, 4789, 7946)
	if len(found) != 1 || found[0].Check != "control" {
		t.Errorf("found %+v", found)
	}
}

// Judge returns the same for trimmed reports as for whole ones.
func TestTrimmedReports(t *testing.T) {
	whole := func(shut int) []Report {
		r := Report{Node: "n0", Hostname: "n0"}
		all := []Report{r}
		for i := range 300 {
			id := fmt.Sprint("n", i+1)
			w := Connection{Peer: id, Arrived: overlay.Arrival{Small: true, Full: true}}
			if i < shut {
				w.GossipUDP = "late"
			}
			all[0].Ways = append(all[0].Ways, w)
			all = append(all, Report{Node: id, Hostname: id})
		}
		return all
	}
	for _, c := range []struct {
		shut, later, found int
		says               string
	}{
		{0, 0, 1, "all 300 connections between nodes work: control, gossip, overlay"},
		{3, 3, 3, "n0 -> n1: UDP: late"},
		{3, 1, 1, "n0 -> n1: UDP: late"},
		{150, 150, 101, "n0 -> n1: UDP: late"},
		{3, 150, 3, "n0 -> n1: UDP: late"},
	} {
		first, later := whole(c.shut), whole(c.later)
		for _, reports := range [][]Report{first, later} {
			for i := range reports {
				reports[i].Trim()
			}
		}
		MergeReports(first, later)
		found := CompareConnections(first, 4789, 7946)
		if len(found) != c.found || found[0].Says != c.says || len(first[0].Ways) > maxFailing {
			t.Errorf("%d connections fail, then %d: %d findings, %+v", c.shut, c.later, len(found), found[0])
		}
	}
}

func TestQuorumCertificateAndClock(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		f    Finding
		want Level
	}{
		{Quorum(3, 3, true), OK}, {Quorum(3, 2, true), Problem}, {Quorum(3, 1, false), Problem}, {Quorum(1, 1, true), OK},
		{Certificate(now.Add(60*24*time.Hour), now), OK}, {Certificate(now.Add(time.Hour), now), Problem},
		{Root(now.Add(60*24*time.Hour), now), OK}, {Root(now.Add(20*24*time.Hour), now), Problem},
		{Skew(Report{Time: now.Add(time.Second)}, now), OK}, {Skew(Report{Time: now.Add(-time.Minute)}, now), Problem},
	} {
		if c.f.Level != c.want || c.want == Problem && c.f.Advice == "" {
			t.Errorf("%+v, want %s", c.f, c.want)
		}
	}
}

// fakeEngine serves info at /info on a unix socket, and returns its path.
func fakeEngine(t *testing.T, info string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "engine.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(info)) }))
	s.Listener = l
	s.Start()
	t.Cleanup(s.Close)
	return path
}

func TestEngines(t *testing.T) {
	at := func(socket string) Config { return Config{Engine: socket} }
	for _, c := range []struct{ info, check, says string }{
		{`{"ServerVersion":"19.03.1","LiveRestoreEnabled":true}`, "engine", "too old"},
		{`{"ServerVersion":"29.0.0"}`, "engine", "can crash"},
		{`{"ServerVersion":"29.0.2+dfsg1"}`, "engine", "can crash"},
		{`{"ServerVersion":"28.0.0","DockerRootDir":"/var/snap/docker/common/var-lib-docker"}`, "engine", "as a snap"},
		{`{"ServerVersion":"28.0.0","DockerRootDir":"/mnt/docker","OperatingSystem":"Ubuntu Core 22"}`, "engine", "as a snap"},
		{`{"ServerVersion":"28.0.0"}`, "live-restore", "off"},
		{`{"ServerVersion":"28.0.0","LiveRestoreEnabled":true,"Swarm":{"LocalNodeState":"active"}}`, "engine's swarm", "a Docker swarm of its own"},
	} {
		if l, says := level(engine(t.Context(), at(fakeEngine(t, c.info))), c.check); l != Problem || !strings.Contains(says, c.says) {
			t.Errorf("%s: %s %s %q", c.info, c.check, l, says)
		}
	}
	for _, f := range engine(t.Context(), at(fakeEngine(t, `{"ServerVersion":"29.0.3","LiveRestoreEnabled":true,"Swarm":{"LocalNodeState":"inactive"}}`))) {
		if f.Level != OK {
			t.Errorf("a working engine: %+v", f)
		}
	}
	if l, _ := level(engine(t.Context(), at("/nonexistent.sock")), "engine"); l != Problem {
		t.Error("a missing engine is not a problem")
	}
}

// TestEngineInSwarm checks that neither the Docker swarm nor the missing live-restore is a problem while meshd runs beside that
// swarm. Once the engine has left it, live-restore is required again.
func TestEngineInSwarm(t *testing.T) {
	for state, want := range map[string]Level{"active": OK, "inactive": Problem} {
		c := Config{Engine: fakeEngine(t, `{"ServerVersion":"28.0.0","Swarm":{"LocalNodeState":"`+state+`"}}`), BesideSwarm: true}
		found := engine(t.Context(), c)
		if l, says := level(found, LiveRestore); l != want {
			t.Errorf("%s: live-restore is %s: %s", state, l, says)
		}
		if l, says := level(found, "engine's swarm"); l == Problem {
			t.Errorf("%s: %s", state, says)
		}
	}
}

func TestTakenPorts(t *testing.T) {
	l, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	taken := uint16(l.Addr().(*net.TCPAddr).Port)
	if f := port(t.Context(), ports.Port{Network: "tcp", Number: taken, For: "control"}); f.Level != Problem || f.Advice == "" {
		t.Errorf("%+v", f)
	}
	if f := port(t.Context(), ports.Port{Network: "udp", For: "overlay"}); f.Level != OK {
		t.Errorf("%+v", f)
	}
}

// Each check returns a finding, with or without privileges.
func TestMachine(t *testing.T) {
	found := Machine(t.Context(), Config{Engine: "/nonexistent.sock", Ports: ports.Default(), Free: true})
	for _, check := range []string{"kernel", "cgroup v2", "eBPF", "VXLAN", "nftables", "conntrack", "MTU", "engine", "port 2377/tcp", "firewall"} {
		if l, says := level(found, check); l == "" || says == "" {
			t.Errorf("nothing about %s in %+v", check, found)
		}
	}
}

func TestEncryption(t *testing.T) {
	now := time.Now()
	keyless, silent, well := Session{Name: "node2"}, Session{Name: "node3"}, Session{Name: "node4"}
	silent.Keyed, silent.Endpoint = true, netip.MustParseAddrPort("192.0.2.3:51830")
	well.Keyed, well.Handshake = true, now
	found := Encryption([]Session{keyless, silent, well}, now)
	if len(found) != 2 || strings.Contains(found[0].Advice, "open") || !strings.Contains(found[1].Advice, "open UDP port 51830") {
		t.Errorf("only unanswered handshakes point to a closed port: %+v", found)
	}
	if l, says := level(Encryption([]Session{well}, now), "encryption"); l != OK {
		t.Errorf("all have a session: %s %s", l, says)
	}
	if found := Encryption(nil, now); len(found) != 0 {
		t.Errorf("no encrypted network: %+v", found)
	}
}

func TestOnlyOthersAreToldToBeRoot(t *testing.T) {
	if told := strings.HasPrefix(Skip("x", syscall.EPERM).Advice, "run it as root"); told == (os.Geteuid() == 0) {
		t.Errorf("user %d: told to be root: %v", os.Geteuid(), told)
	}
	if f := Skip("x", syscall.EIO); f.Advice != "" {
		t.Errorf("another error has the advice %q", f.Advice)
	}
}
