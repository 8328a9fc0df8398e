package dataplane

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/meshd/meshd/test/programs/vm/qemu"
	"github.com/meshd/meshd/test/support/need"
)

// guest is a virtual machine that can hold a node and its containers.
type guest struct {
	*qemu.Machine
	// program is this test's binary for the guest's processor.
	program string
}

// startGuests boots a machine with each kernel, and connects them by a switch. They run until the test ends.
func startGuests(t *testing.T, kernels [2]string, cards []qemu.Card) (guests [2]*guest) {
	t.Helper()
	need.Network(t)
	hub, err := qemu.NewSwitch(newName("switch"))
	if err != nil {
		t.Fatal(err)
	}
	usual := patience
	patience *= qemu.TimesLonger
	t.Cleanup(func() { patience, _ = usual, hub.Close() })
	for i, kernel := range kernels {
		guests[i] = &guest{program: programFor(t, qemu.Architecture(kernel))}
	}
	var booting sync.WaitGroup
	for i, kernel := range kernels {
		booting.Go(func() {
			guests[i].Machine = qemu.StartForTest(t, qemu.Config{Kernel: kernel, Memory: 2048, Processors: 2, Switch: hub, Cards: cards})
		})
	}
	booting.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return guests
}

func programFor(t *testing.T, architecture string) string {
	t.Helper()
	program, err := os.Executable()
	if architecture != runtime.GOARCH {
		program = need.Path("build/vm/dataplane-" + architecture + ".test")
		err = qemu.Go(t.Context(), architecture, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", program)
	}
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// newGuestLab is like newMixedLab, with each node in a guest and behind a card. The client is on this machine. Like a machine at the
// end of a cable, it gets and sends only finished packets.
func newGuestLab(t *testing.T, guests [2]*guest, cards [2]qemu.Card, own [2][]string) *lab {
	t.Helper()
	l := &lab{t: t, owner: t, out: map[*task]bool{}, hub: guests[0].Switch.Namespace}
	l.addClient()
	t.Cleanup(func() { l.sh("ip", "-n", l.hub, "link", "del", "p1") }) // the kernel would remove it only after a while
	l.check(txChecksumOff(l.client, "eth0"))
	l.check(txChecksumOff(l.hub, "p1"))
	for i, g := range guests {
		l.addGuestNode(g, string(cards[i]), own[i])
	}
	var starting sync.WaitGroup // the verifier takes most of a minute
	for _, n := range l.nodes {
		starting.Go(func() {
			d, err := startDaemon(t, n, n.env)
			if err != nil {
				t.Errorf("start the daemon on Linux %s: %v", n.guest.Kernel, err)
			}
			n.daemon = d
		})
	}
	starting.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return l
}

// addGuestNode lends a card to a new node.
func (l *lab) addGuestNode(g *guest, card string, env []string) {
	l.t.Helper()
	n := l.nextNode(g, env)
	n.dir = filepath.Join("/tmp", n.ns)
	script := func(text string) { l.sh("sh", "-ec", "ns=$0 card=$1 bpf=$2/bpf\n"+text, n.ns, card, n.dir) }
	script(`modprobe br_netfilter # as the Docker Engine does
		mkdir -p $bpf; mount -t bpf bpf $bpf
		ip link set $card netns $ns; ip -n $ns link set $card name eth0`)
	l.t.Cleanup(func() {
		if n.daemon != nil {
			n.kill()
		}
		script(`umount -l $bpf
			ip -n $ns link set eth0 down; ip -n $ns link set eth0 name $card; ip -n $ns link set $card netns 1`)
	})
	l.address(n.ns, n.addr.String(), n.six.String())
}

// start starts this test's binary in a namespace of the guest, and returns its output.
func (g *guest) start(t *testing.T, ns string, env []string, command ...string) (*qemu.Process, io.Reader, error) {
	output, stdout := io.Pipe()
	p, err := g.Start(command, env, stdout, &logWriter{t, ns})
	if err != nil {
		return nil, nil, err
	}
	go func() {
		_, err := p.Wait()
		stdout.CloseWithError(err)
	}()
	return p, output, nil
}

func (g *guest) startDaemon(t *testing.T, ns string, env []string) (*daemon, error) {
	p, output, err := g.start(t, ns, env, "nsenter", "--net=/run/netns/"+ns, "unshare", "--mount", g.program)
	if err != nil {
		return nil, err
	}
	d := &daemon{kill: p.Kill}
	return d, d.connect(p.Stdin, output)
}

// errandCommand is the first argument with which the test's binary calls one of its functions in a guest.
const errandCommand = "errand"

// errand calls a function of runErrand in the guest.
func (g *guest) errand(name, ns, addr string) error {
	_, err := g.Output(g.program, errandCommand, name, ns, addr)
	return err
}

func runErrand(args []string) error {
	errands := map[string]func(ns, addr string) error{"ping": ping, "unconnected": unconnected, "serve": serveUntilKilled}
	patience *= qemu.TimesLonger
	err := errands[args[0]](args[1], args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	return err
}

func serveUntilKilled(ns, at string) error {
	if _, err := startServers(ns, at); err != nil {
		return err
	}
	fmt.Println("listening")
	select {}
}

func (l *lab) serveInGuest(g *guest, ns, at string) {
	l.t.Helper()
	p, output, err := g.start(l.t, ns, nil, g.program, errandCommand, "serve", ns, at)
	l.check(err)
	l.t.Cleanup(p.Kill)
	_, err = bufio.NewReader(output).ReadString('\n')
	l.check(err)
}
