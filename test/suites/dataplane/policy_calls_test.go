package dataplane

import (
	"bufio"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/caddyserver/certmagic"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/features/web/launch"
	"github.com/meshd/meshd/meshd/features/web/proxy"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/eventually"
)

// callPorts are declared as HTTP. Random rules name them, too.
var callPorts = []uint16{1, 65535}

// testCalls repeats the random tests with the label mesh.protocol on the virtual IPs.
func (l *policyLab) testCalls(setup uint64, groups [][]trial) {
	l.change = func(n *node, s *ipvs.State) {
		l.balance(n, s)
		for i := range s.Services {
			s.Services[i].ByPacket = !s.Services[i].Published()
		}
	}
	l.settle()
	calls, redirector := make([][]trial, len(groups)), l.startProxy()
	for _, port := range callPorts {
		for v := range 2 {
			l.addTrials(calls, v, policy.TCP, port)
			l.serveCalls(v, port)
		}
	}
	for seed := *policySeed; seed < *policySeed+*policySeeds && !l.t.Failed(); seed++ {
		l.t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, setup))
		l.randomize(r)
		l.check(redirector.Set(routing.State{})) // the proxy drops its connections, whose tasks have other identities now
		l.check(redirector.Set(l.callState()))
		l.tryRandom(r, [][]trial{calls[1], groups[1]}, 60)
	}
	l.owners, l.restricted = nil, nil
	l.enforce(l.nodes...)
	l.check(redirector.Set(routing.State{}))
	l.check(redirector.Set(l.callState()))
	for _, c := range l.tasks { // the first ones call their own service
		for _, vip := range vips {
			l.expect(true, c.ns, policy.TCP, netip.AddrPortFrom(vip, callPorts[0]))
		}
	}
	l.check(redirector.Set(routing.State{}))
	l.change = l.balance
	l.settle()
}

// startProxy starts one proxy for both nodes, which is possible because it works inside the callers.
func (l *policyLab) startProxy() *web.Redirector {
	dir, err := os.MkdirTemp("", "calls") // t.TempDir may be too long for a socket
	l.check(err)
	ctx, log, ended := l.t.Context(), slog.New(slog.DiscardHandler), make(chan error)
	go func() {
		ended <- proxy.Run(ctx, proxy.Config{Socket: filepath.Join(dir, "http.sock"), Storage: &certmagic.FileStorage{Path: dir}, Logger: log})
	}()
	l.t.Cleanup(func() { <-ended; os.RemoveAll(dir) })
	client := launch.New(launch.Config{Dir: dir, Logger: log})
	eventually.True(l.t, "the proxy runs", client.Runs)
	return web.NewRedirector(web.RedirectConfig{
		Proxy: client, Namespace: func(ns string) string { return "/run/netns/" + ns }, File: filepath.Join(dir, "calls"), Logger: log,
	})
}

// callState lets the plan decide who may call.
func (l *policyLab) callState() routing.State {
	var input plan.Input
	n := protocol.Network{ID: "user", VNI: userVNI}
	s := protocol.Service{ID: "1", Name: "web", VIPs: vips, Labels: map[string]string{label.Protocol: "1/http,65535/http"}}
	for i, c := range l.tasks {
		e := protocol.Endpoint{TaskID: c.ns, Addrs: c.onUser(), State: protocol.EndpointServing}
		if i < policyBackends {
			e.ServiceID = s.ID
		} else if l.owners != nil {
			s.Policy, s.Labels[store.StackLabel] = l.owners[0].Policy, l.owners[0].Stack
			e.Workload = new(*l.owners[i])
			e.Workload.ID = c.ns
		}
		n.Endpoints = append(n.Endpoints, e)
		input.Tasks = append(input.Tasks, protocol.Assignment{Task: swarm.Task{
			ID: c.ns, ServiceID: e.ServiceID, NetworksAttachments: []swarm.NetworkAttachment{{Network: swarm.Network{ID: n.ID}}},
		}})
	}
	n.Services = append(n.Services, s)
	input.Networks = append(input.Networks, n)
	out := plan.Compile(input)
	return routing.State{Callees: out.Callees, Callers: out.Callers}
}

// serveCalls lets the backends accept only requests that have passed the proxy and come from their caller's address.
func (l *policyLab) serveCalls(v int, port uint16) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, _, _ := net.SplitHostPort(r.RemoteAddr); r.Header.Get("X-Forwarded-For") != from || r.Header.Get("Caller") != from {
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
	})}
	l.t.Cleanup(func() { server.Close() })
	for _, c := range l.tasks[:policyBackends] {
		l.check(in(c.ns, func() error {
			listener, err := net.Listen("tcp", netip.AddrPortFrom(c.onUser()[v], port).String())
			if err == nil {
				go server.Serve(listener)
			}
			return err
		}))
	}
}

// callHTTP sends a request on a new connection.
func callHTTP(ns string, to netip.AddrPort) error {
	var c net.Conn
	if err := in(ns, func() (err error) { c, err = net.DialTimeout("tcp", to.String(), patience); return err }); err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(deadline())
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: web\r\nCaller: %s\r\n\r\n", c.LocalAddr().(*net.TCPAddr).IP)
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	if res.Body.Close(); res.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", res.Status)
	}
	return nil
}
