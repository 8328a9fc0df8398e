package arm64

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/programs/vm/qemu"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/packets"
)

var inGuests = flag.Bool("guests", false, "run the test, which takes a quarter of an hour")

// Two machines install the package and form a cluster. Their tasks find each other by name, over the overlay and a virtual IP, and
// a client reaches them through each node.
func TestMainJob(t *testing.T) {
	if !*inGuests {
		t.Skip("make test-long runs this test in its step arm64, and so does -guests")
	}
	need.Network(t)
	deb, sample := build(t)
	hub, client := network(t, labname.Of("arm64"))
	manager, worker := &machine{name: "manager", addr: "192.0.2.1"}, &machine{name: "worker", addr: "192.0.2.2"}
	var installing sync.WaitGroup
	for m, c := range map[*machine]qemu.Config{
		manager: {Kernel: "6.12-arm64", Cards: []qemu.Card{qemu.Queues}},
		worker:  {Kernel: "6.1-arm64", Cards: []qemu.Card{qemu.E1000E}},
	} {
		c.Memory, c.Processors, c.Switch = 3072, 2, hub
		installing.Go(func() { m.install(t, c, deb, sample) })
	}
	installing.Wait()
	if t.Failed() {
		return
	}

	manager.must(t, "meshctl swarm init --advertise-addr "+manager.addr+" --dispatcher-heartbeat 30s")
	worker.must(t, "meshctl swarm join --token "+manager.must(t, "meshctl swarm join-token -q worker")+" "+manager.addr+":2377")
	manager.must(t, `meshctl network create --driver overlay back
		meshctl service create --detach --no-resolve-image --name web --mode global --hostname '{{.Node.Hostname}}' \
			--network back --publish 8080:8080 sample serve`)
	wait.NoError(t, "both nodes serve with eBPF", func() error {
		out, err := manager.shell("meshctl service ls; meshctl net check")
		if err == nil && (!strings.Contains(out, "2/2") || strings.Count(out, " 0 differences; data path ebpf") != 2) {
			err = errors.New(out)
		}
		return err
	})

	for _, m := range []*machine{manager, worker} {
		const inTask = "docker exec $(docker ps --quiet --filter name=web) /sample "
		if addrs := strings.Fields(m.must(t, inTask+"lookup tasks.web")); len(addrs) != 2 {
			t.Errorf("on %s, tasks.web has the addresses %q, want two", m.name, addrs)
		}
		bothRespond(t, "the virtual IP on "+m.name, m.must(t, inTask+"get -n 20 -timeout 1m -field hostname http://web:8080"))
		m.must(t, inTask+"transfer -bytes 1000000 -timeout 5m $("+inTask+"lookup tasks.web | sed 's|.*|http://&:8080|')")
		responses := m.must(t, sample+" get -n 20 -timeout 1m -field hostname http://127.0.0.1:8080")
		bothRespond(t, "the published port on "+m.name+" itself", responses)
		var names []string
		for range 20 {
			names = append(names, callFromOutside(t, client, m.addr+":8080"))
		}
		bothRespond(t, "the published port on "+m.name, strings.Join(names, " "))
	}
	packets.CheckChecksums(t, client)
}

// install boots the machine, installs the package, and makes the image "sample".
func (m *machine) install(t *testing.T, c qemu.Config, deb, sample string) {
	m.Machine = qemu.StartForTest(t, c)
	if m.Machine == nil {
		return
	}
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := m.shell("journalctl --no-pager --lines 60")
			t.Logf("journal of %s:\n%s", m.name, journal)
		}
	})
	err := m.boot()
	if err == nil {
		_, err = m.shell(fmt.Sprintf(`dpkg --install %q
			systemctl is-active meshd
			tar -cC "$(dirname %q)" sample | docker import --change 'ENTRYPOINT ["/sample"]' - sample`, deb, sample))
	}
	if err != nil {
		t.Errorf("set up %s: %v", m.name, err)
	}
}

func bothRespond(t *testing.T, what, names string) {
	t.Helper()
	if !strings.Contains(names, "manager") || !strings.Contains(names, "worker") {
		t.Errorf("%s leads to %q, want both tasks", what, names)
	}
}

// callFromOutside returns the host name of the task that responds. That task must see the client's address.
func callFromOutside(t *testing.T, client, to string) string {
	t.Helper()
	var response struct{ Hostname, Client string }
	err := lab.InNetns(client, func() error {
		began := time.Now()
		c, err := packets.Dialer{Network: "tcp", To: to, Timeout: time.Minute}.Dial()
		if err != nil {
			return err
		}
		defer c.Close()
		if packets.LostSYN(c, began) {
			return errors.New("the first SYN was lost")
		}
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(c, "GET / HTTP/1.0\r\n\r\n")
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			return err
		}
		return json.NewDecoder(r.Body).Decode(&response)
	})
	if err != nil || response.Client != clientAddr {
		t.Fatalf("%s: %+v, %v; want the client %s", to, response, err, clientAddr)
	}
	return response.Hostname
}
