package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/test/bench/table"
)

// plainTunnel runs on the entry, with the wireguard-go that meshd has inside. It prints the file for a client that calls $1.
const plainTunnel = `PATH=build/wireguard/usr/bin:$PATH
own=$(wg genkey) other=$(wg genkey)
build/bench/wireguard plain >/dev/null 2>&1
echo "$own" | wg set plain private-key /dev/stdin listen-port 5000 peer "$(echo "$other" | wg pubkey)" allowed-ips 192.168.99.2/32
ip address add 192.168.99.1/24 dev plain
ip link set plain up
printf '[Interface]\nPrivateKey=%s\nAddress=192.168.99.2\n[Peer]\nPublicKey=%s\nEndpoint=%s:5000\nAllowedIPs=192.168.99.1\n' \
	"$other" "$(wg show plain public-key)" "$1"`

const tunnelRow = "tunnel with"

// deviceBench has a laptop behind NAT, with the PID of test/programs/laptop.sh, that enters at a floating address.
type deviceBench struct {
	script
	laptop string
}

func benchDevices(ctx context.Context, n *netBench) (err error) {
	b := &deviceBench{script: script{netBench: n}}
	cmd := exec.Command("test/programs/laptop.sh", n.lab.Name(), "1")
	in, _ := cmd.StdinPipe() // they fail only after the start
	out, _ := cmd.StdoutPipe()
	b.step(cmd.Start)
	defer func() { err = errors.Join(err, in.Close(), cmd.Wait()) }()
	b.step(func() error { _, err := fmt.Fscan(out, &b.laptop); return err })

	floating := strings.TrimRight(b.address["node1"], "0123456789") + "100"
	b.meshctl(ctx, "address", "create", "--constraint=node.role==worker", floating)
	b.meshctl(ctx, "network", "create", "--driver=overlay", "net")
	b.up(ctx, "mesh", b.on(ctx, "node1", b.beside("meshctl"), "device", "add", "laptop", "--network=net", "--endpoint="+floating))
	entry := b.entry(ctx)
	create := []string{"service", "create", "--no-resolve-image", "--network=net"}
	b.meshctl(ctx, append(create, "--name=near", "--constraint=node.hostname=="+entry, benchImage, "sample", "bench-serve")...)
	b.meshctl(ctx, append(create, "--name=far", "--constraint=node.hostname==node1", benchImage)...)
	b.up(ctx, "plain", b.on(ctx, entry, "sh", "-ec", plainTunnel, "sh", b.address[entry]))

	t, stop := table.New("plain WireGuard", ourName), b.serveOn(entry, "192.168.99.1")
	b.compare(ctx, t, "one device")
	for i := range 999 {
		b.step(func() error {
			key := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%032d", i))
			req := devicesapi.AddDevice{Name: fmt.Sprint("d", i), PublicKey: key, Networks: []string{"net"}}
			req.Life = time.Hour
			_, err := devicesapi.Add.Call(ctx, meshapi.New(b.api), req)
			return err
		})
	}
	b.compare(ctx, t, "1,000 devices")
	b.on(ctx, entry, "ip", "link", "delete", "plain")
	b.err = errors.Join(b.err, stop())
	for range 3 {
		t.Add("from a power cut of the entry until a busy client is served, s", ourName, b.cutPower(ctx))
	}
	if b.err == nil {
		t.Print(os.Stdout, goalOf)
	}
	return b.err
}

func (b *deviceBench) compare(ctx context.Context, t *table.Table, with string) {
	targets := []string{"192.168.99.1", "near.net.mesh.internal"}
	for _, target := range targets { // as awaitServer, but from the laptop
		b.await(ctx, func() { b.sh(ctx, `"$0" bench-client -mode echo -for 0s "$1"`, b.sample, at(target, netPort)) })
	}
	for _, m := range []mode{{name: "stream", unit: "stream, MB/s", per: 1e-6}, {name: "echo", unit: "round trips/s", per: 1}} {
		for n := range 2 * b.rounds {
			i, value := (n+n/2)%2, 0.0 // each goes first in turn
			said := b.sh(ctx, `"$0" bench-client -mode "$1" -streams 1 -for 1s "$2"`, b.sample, m.name, at(targets[i], netPort))
			b.step(func() error { _, err := fmt.Sscan(said, &value); return err })
			t.Add(tunnelRow+" "+with+": "+m.unit, t.Columns[i], value*m.per)
		}
	}
}

func (b *deviceBench) cutPower(ctx context.Context) float64 {
	entry, alias := b.entry(ctx), b.sh(ctx, `"$0" lookup far.net.mesh.internal`, b.sample)
	call := func() { b.sh(ctx, `"$0" get -timeout 200ms "$1:8080"`, b.sample, alias) }
	b.await(ctx, call)
	took := seconds(func() {
		b.step(func() error { return b.lab.Kill(ctx, entry) })
		b.await(ctx, call)
	})
	b.step(func() error { return b.lab.Start(ctx, entry) })
	time.Sleep(10 * time.Second) // until it stands by again
	return took
}

func (b *deviceBench) entry(ctx context.Context) string {
	return b.on(ctx, "node1", b.beside("meshctl"), "device", "ls", "--format", `{{if eq .Name "laptop"}}{{.Node}}{{end}}`)
}

func (b *deviceBench) up(ctx context.Context, name, file string) {
	b.sh(ctx, `echo "$1" >"$0"; wg-quick up "$0" >/dev/null 2>&1`, "/run/"+name+".conf", file)
}

// sh runs a script on the laptop.
func (b *deviceBench) sh(ctx context.Context, script ...string) string {
	var out []byte
	b.step(func() (err error) {
		args := append([]string{"-t", b.laptop, "-n", "-m", "-p", "sh", "-ec"}, script...)
		if out, err = exec.CommandContext(ctx, "nsenter", args...).CombinedOutput(); err != nil {
			err = fmt.Errorf("%s: %w: %s", script[0], err, out)
		}
		return err
	})
	return strings.TrimSpace(string(out))
}
