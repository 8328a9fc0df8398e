package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/proxy/inside"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
)

// faultTime is how long a fault of calls is reported after it was last seen.
const faultTime = 5 * time.Minute

type callerKey struct{ Task, Namespace string }

// caller is a container whose calls the proxy serves. After it has left the state, it stays until its connections have ended.
type caller struct {
	*inside.Caller
	key      callerKey
	requests atomic.Int64 // in flight
	logged   atomic.Bool  // whether an error of SetClosed was logged
	probes   sync.Map     // has the *backend of each probe that runs
	pools    sync.Map     // has a *backend with the caller's own connections for each poolKey

	mu       sync.Mutex
	affinity map[string]affinity // by service
}

type poolKey struct {
	shared   *backend
	protocol string
}

// affinity is the task that a caller has used last.
type affinity struct {
	cookie string
	used   time.Time
}

// pool returns the caller's connections to a backend.
func (c *caller) pool(b *backend, protocol string) *backend {
	key := poolKey{b, protocol}
	pool, ok := c.pools.Load(key)
	if !ok {
		own := newBackend(backendKey{task: b.task, addr: b.addr, protocol: protocol}, b.name)
		own.shared = b
		own.connect = func(ctx context.Context, d net.Dialer) (net.Conn, error) { return c.Dial(ctx, d, b.addr) }
		pool, _ = c.pools.LoadOrStore(key, own)
	}
	return pool.(*backend)
}

// clean closes the connections to tasks that are no longer needed.
func (c *caller) clean(all bool) {
	for key, value := range c.pools.Range {
		if b, pool := key.(poolKey).shared, value.(*backend); all || b.closed.Load() || b.task == "" {
			c.pools.Delete(key)
			pool.closeIdle()
		} else {
			pool.client.Clean()
		}
	}
}

// tendCallers makes the callers match the view. Connections that should end are told so with their next response, and closed if they
// are still idle after linger. p.mu must be held.
func (p *Proxy) tendCallers(linger time.Duration) {
	v, leaving := p.view.Load(), p.leaving.Load()
	if !leaving {
		p.serveCallers(v)
	}
	for key, c := range p.callers {
		var calls []netip.AddrPort
		if want := v.callers[key]; want != nil && !leaving {
			calls = want.Calls
		} else {
			c.Refuse(false)
		}
		c.Retire(calls, linger)
		released := c.Release()
		if c.clean(released); released {
			delete(p.callers, key)
		}
	}
}

// serveCallers listens in the callers of a view. p.mu must be held.
func (p *Proxy) serveCallers(v *view) {
	faults, ports := map[string]routing.CallFault{}, portStates{}
	for key, want := range v.callers {
		if err := p.listenIn(key, want, ports); err != nil {
			text := fmt.Sprintf("the proxy cannot accept the calls of %s to ports with the label %s: %v", want.Name, label.Protocol, err)
			faults[key.Task] = routing.CallFault{Service: want.Service, Text: text}
		}
	}
	p.unserved.Store(&faults)
	p.recheck.Reset(ports.recheckAfter(v))
}

func (p *Proxy) listenIn(key callerKey, want *routing.Caller, ports portStates) (err error) {
	c := p.callers[key]
	if c == nil {
		c = &caller{key: key, affinity: map[string]affinity{}}
		last := new(*want) // a copy does not keep the whole state alive
		c.Caller, err = inside.Open(key.Namespace, inside.Config{
			ErrorLog: log.New(panics{p.cfg.Logger}, "", 0),
			Handler:  func(to netip.AddrPort) http.Handler { return newCall(p, c, last, to) },
			OverLimit: func(name string, limit int) {
				p.limits.Add(overlimit.Event{Limit: name, Value: limit, Service: last.Name})
			},
			Foreign: func(to netip.AddrPort, what string) string {
				return p.view.Load().callees[to].mismatch(last.Name + " " + what)
			},
			Task: func(to netip.AddrPort) (task netip.AddrPort) {
				if of := p.view.Load().callees[to]; of != nil && len(of.http1.backends) > 0 {
					task = of.http1.backends[0].addr
				}
				return task
			},
		})
		if err != nil {
			return err
		}
		p.callers[key] = c
	}
	if err := c.SetClosed(ports.closed(p.view.Load(), c, want.Calls)); err != nil && c.logged.CompareAndSwap(false, true) {
		p.cfg.Logger.Warn("cannot refuse calls to ports without a listener", "task", key.Task, "error", err)
	}
	for _, l := range p.inherited[key] {
		c.Adopt(l.(*net.TCPListener))
	}
	delete(p.inherited, key)
	return c.Listen(want.Calls)
}

// endCalls waits until the connections of all callers have ended. p.mu must be held.
func (p *Proxy) endCalls(ctx context.Context) {
	for p.tendCallers(movedTime); len(p.callers) > 0 && tick.Sleep(ctx, retryPause); {
		p.tendCallers(movedTime)
	}
}

// handleUnserved responds with the tasks whose calls must not be redirected.
func (p *Proxy) handleUnserved(w http.ResponseWriter, _ *http.Request) {
	var tasks []string
	if faults := p.unserved.Load(); faults != nil {
		tasks = slices.Collect(maps.Keys(*faults))
	}
	_ = json.NewEncoder(w).Encode(tasks)
}

// callFaults returns what is wrong with calls.
func (p *Proxy) callFaults(v *view) (out []routing.CallFault) {
	if faults := p.unserved.Load(); faults != nil {
		out = slices.Collect(maps.Values(*faults))
	}
	p.mu.Lock()
	for key, c := range p.callers {
		if want := v.callers[key]; want != nil && c.Blocked() {
			text := fmt.Sprintf("the firewall in %s blocks its calls to ports with the label %s: let it accept packets from and to 127.0.0.1", want.Name, label.Protocol)
			out = append(out, routing.CallFault{Service: want.Service, Text: text})
		}
	}
	p.mu.Unlock()
	for _, c := range v.callees {
		if f := c.fault.Load(); f != nil && time.Since(f.seen) < faultTime {
			out = append(out, routing.CallFault{Service: c.http1.service.ID, Port: c.declared, Text: f.text})
		}
	}
	slices.SortFunc(out, func(a, b routing.CallFault) int { return strings.Compare(a.Text, b.Text) })
	return slices.Compact(out)
}
