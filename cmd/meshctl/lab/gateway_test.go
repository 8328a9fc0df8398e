package lab

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/meshd/meshd/test/support/need"
)

// The outside of this test's labs is a namespace with one server, and with this machine's first name server.
func TestInternet(t *testing.T) {
	need.Engine(t)
	need.Full(t)
	need.Programs(t, gatewayProgram)
	const server = "203.0.113.1"
	resolvers, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil || len(resolvers.Servers) == 0 || net.ParseIP(resolvers.Servers[0]).To4() == nil {
		t.Skip("this machine's first name server has no IPv4 address")
	}
	outside := fmt.Sprint("outside", os.Getpid())
	if err := addNetns(outside); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = delNetns(outside) })
	within := func(f func() error) {
		t.Helper()
		if err := InNetns(outside, f); err != nil {
			t.Fatal(err)
		}
	}
	within(func() error {
		const script = "ip link set lo up; ip address add $0 dev lo; ip address replace $1 dev lo"
		return exec.CommandContext(t.Context(), "sh", "-ec", script, server, resolvers.Servers[0]).Run()
	})
	within(func() error { return serveOutside(t, server, resolvers.Servers[0]) })

	self, _ := os.Executable()
	for _, internet := range []bool{false, true} {
		name := fmt.Sprintf("lab%d%t", os.Getpid(), internet)
		t.Cleanup(func() {
			if err := Down(context.Background(), name, nil); err != nil || len(leftovers(t, name)) > 0 {
				t.Errorf("removal: %v; left behind: %q", err, leftovers(t, name))
			}
		})
		var l *Lab
		within(func() (err error) {
			l, err = Up(t.Context(), Options{Name: name, Nodes: 1, Bare: true, Meshd: self, Internet: internet})
			return err
		})
		call := func(host string) bool {
			out, _ := runOnNode(t, l, "bash", "-c", "cat </dev/tcp/"+host+"/80")
			return out == "hello"
		}
		if byAddr, byName := call(server), call("registry.test"); byAddr != internet || byName != internet {
			t.Errorf("with Internet %v, a node reaches the address: %v, and the name: %v", internet, byAddr, byName)
		}
		if call(host(gatewayNet, 2).String()) {
			t.Error("a node reaches the loopback address of the machine")
		}
	}
}

func runOnNode(t *testing.T, l *Lab, args ...string) (string, error) {
	var out strings.Builder
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stdout = &out
	err := l.Exec("node1", cmd)
	return out.String(), err
}

// serveOutside greets on port 80 of all addresses, and resolves each name to server.
func serveOutside(t *testing.T, server, resolver string) error {
	var config net.ListenConfig
	web, err := config.Listen(t.Context(), "tcp4", ":80")
	if err != nil {
		return err
	}
	t.Cleanup(func() { web.Close() })
	go func() {
		for conn, err := web.Accept(); err == nil; conn, err = web.Accept() {
			_, _ = conn.Write([]byte("hello"))
			conn.Close()
		}
	}()
	names, err := config.ListenPacket(t.Context(), "udp4", resolver+":53")
	if err != nil {
		return err
	}
	t.Cleanup(func() { names.Close() })
	go func() {
		_ = dns.ActivateAndServe(nil, names, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			reply := new(dns.Msg).SetReply(query)
			if q := query.Question[0]; q.Qtype == dns.TypeA {
				reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, A: net.ParseIP(server)}}
			}
			reply.RecursionAvailable = true
			_ = w.WriteMsg(reply)
		}))
	}()
	return nil
}
