package access

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// NodePath is where other managers call Port.ServeHTTP.
const NodePath = "/v1/users"

const serverLife = 30 * 24 * time.Hour

// Port is a manager's port for users. It does not watch the store: the manager that changes the setting calls it, and Look catches up.
type Port struct {
	// Host is the address to listen on. It is empty except in tests.
	Host  string
	Serve func(context.Context, net.Listener) error
	// Open opens a port in the host's firewall, or none for zero.
	Open func(port uint16) error
	Log  *slog.Logger

	serving sync.WaitGroup
	manager atomic.Pointer[manager] // nil on other nodes

	mu     sync.Mutex
	port   uint16 // zero unless it listens
	opened uint16 // in the firewall
	stop   func()
}

// manager is this node during one run as a manager.
type manager struct {
	member.Control
	id       string
	caughtUp sync.Once
	watch    *clock.Watch
	cert     atomic.Pointer[serverCert]
}

type serverCert struct {
	tls.Certificate
	hosts []string
}

// Attach makes this the port of a manager until detach is called. That does not wait for requests, which may be waiting for the node.
func (p *Port) Attach(c member.Control, nodeID string) (detach func()) {
	p.manager.Store(&manager{Control: c, id: nodeID, watch: clock.NewWatch()})
	return func() { p.manager.Store(nil); _ = p.apply() } // the firewall retries by itself
}

// Wait waits for the last requests of a detached port.
func (p *Port) Wait() { p.serving.Wait() }

// Reconcile applies the setting, and returns why this manager cannot listen. On the leader, it also removes expired credentials.
func (p *Port) Reconcile(ctx context.Context) error {
	m := p.manager.Load()
	if m == nil {
		return nil
	}
	// The next look makes up for failures of these two steps.
	m.caughtUp.Do(func() { _ = m.Barrier(ctx) })
	if leader, _ := m.Leader(); leader == m.id {
		_ = store.Transact(ctx, m.Store(), m, func(tx *store.Tx) error { return sweep(tx, m.watch) })
	}
	return p.apply()
}

// ServeHTTP brings the store up to date, and applies the setting or only tries a port. The response says why that fails, or is "".
func (p *Port) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if m := p.manager.Load(); m == nil || m.Barrier(r.Context()) != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	why, err := "", p.apply()
	if port := r.URL.Query().Get("try"); port != "" {
		err = p.try(port)
	}
	if err != nil {
		why = err.Error()
	}
	wire.Reply(w, http.StatusOK, why)
}

func (p *Port) try(port string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if port == fmt.Sprint(p.port) {
		return nil
	}
	syscall.ForkLock.RLock() // a new child would keep the port until it runs its program
	defer syscall.ForkLock.RUnlock()
	l, err := p.listen(port)
	if err != nil {
		return err
	}
	return l.Close()
}

func (p *Port) listen(port string) (net.Listener, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(cmp.Or(p.Host, "0.0.0.0"), port)) // also for IPv6
	if used, ok := errors.AsType[*machine.PortInUseError](machine.ExplainPortInUse(err, "")); ok {
		return nil, errors.New(used.Fact())
	}
	return l, err
}

func (p *Port) apply() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var api store.API
	m := p.manager.Load()
	if m != nil {
		api, _ = m.settings()
	}
	if p.port != api.Port && p.port != 0 {
		p.stop()
		p.port = 0
	}
	if p.port != api.Port {
		err = p.start(m, api.Port)
	}
	if p.opened != p.port { // never for another program that has the port
		p.opened, err = p.port, errors.Join(err, p.Open(p.port))
	}
	return err
}

func (p *Port) start(m *manager, port uint16) error {
	l, err := p.listen(fmt.Sprint(port))
	if err != nil {
		return err
	}
	// The handshake only proves that the client has the key. Guard judges the certificate, and can tell the client what is wrong.
	l = rpc.ListenPublic(l, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequestClientCert, GetCertificate: m.certificate,
	}, p.Log)
	ctx, cancel := context.WithCancel(access.WithUser(context.Background(), access.User{}))
	p.port, p.stop = port, func() { cancel(); l.Close() }
	p.serving.Go(func() {
		if err := p.Serve(ctx, l); err != nil {
			p.Log.Error("the port for users failed", "error", err)
		}
	})
	return nil
}

// settings also returns the names and addresses that may lead to this manager.
func (m *manager) settings() (api store.API, hosts []string) {
	m.Store().View(func(v *store.View) {
		if c := v.Cluster(); c != nil {
			api = c.API
		}
		if n := v.Node(m.id); n != nil && n.ManagerStatus != nil {
			advertised, _, _ := net.SplitHostPort(n.ManagerStatus.Addr)
			hosts = append(hosts, n.Hostname(), n.Status.Addr, advertised)
		}
		for _, a := range v.Addresses() {
			hosts = append(hosts, a.Addr.String())
		}
	})
	return api, append(hosts, api.Names...)
}

func (m *manager) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	api, hosts := m.settings()
	local, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	hosts = slices.DeleteFunc(append(hosts, local, "localhost", "127.0.0.1", "::1"), invalidHost)
	slices.Sort(hosts)
	hosts = slices.Compact(hosts)
	c := m.cert.Load()
	if c != nil && slices.Equal(c.hosts, hosts) && time.Until(c.Leaf.NotAfter) > serverLife/2 && time.Now().After(c.Leaf.NotBefore) {
		return &c.Certificate, nil
	}
	ca, err := certs.ParseCA(api.Cert, api.Key)
	if err != nil {
		return nil, err
	}
	cert, err := ca.NewServer(hosts, time.Now().Add(serverLife))
	if err == nil {
		m.cert.Store(&serverCert{cert, hosts})
	}
	return &cert, err
}
