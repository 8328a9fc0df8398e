package dataplane

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"sync"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
)

// Web configures the node's HTTP proxy.
type Web struct {
	// Proxy receives the desired state.
	Proxy interface{ Set(routing.State) error }
	// Changed receives a value when the proxy should get its state again. It is optional.
	Changed <-chan struct{}
	// Resume is called instead while no manager has sent one. It is optional.
	Resume func() error
	// Prepare gets the callers of a state before its policy applies. It is optional.
	Prepare func([]routing.Caller)
	// Status is that of the proxy. Only devices need it.
	Status func(context.Context, *url.URL) (routing.Status, error)
	// ForwardsFile persists the port forward of each task, because the proxy keeps running while meshd restarts.
	ForwardsFile string
	// HTTP and HTTPS are the proxy's listen addresses.
	HTTP, HTTPS []string
	// AccessLog is the path of the access log, or empty for none.
	AccessLog string
	// Secrets returns the secrets that the services' labels and the ACME settings refer to, and whether they are outdated. It is optional.
	Secrets func(services []routing.Service, acme routing.ACME, changed string) (map[string][]byte, bool)

	mu       sync.Mutex
	forwards map[string]uint16 // the port forwards that the proxy may be using
	idle     bool              // whether the proxy has been given an empty state
	behind   bool              // whether the proxy has outdated secrets
	moved    []netip.Addr      // see routing.State
}

// SetMoved has the HTTP proxy close its connections on these addresses, which other nodes hold now.
func (d *Dataplane) SetMoved(addrs []netip.Addr) {
	if w := d.cfg.Web; w != nil {
		w.mu.Lock()
		w.moved = addrs
		w.mu.Unlock()
		d.applySoon()
	}
}

// ProxyBehind reports whether the HTTP proxy lacks data of secrets that the applied revisions announce.
func (d *Dataplane) ProxyBehind() bool {
	w := d.cfg.Web
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.behind
}

// known returns the port forwards that the proxy may use.
func (w *Web) known() map[string]uint16 {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.forwards == nil {
		w.forwards = map[string]uint16{}
		_ = durable.ReadJSON(w.ForwardsFile, &w.forwards) // a corrupt file is treated as missing
	}
	return w.forwards
}

func (w *Web) resume() error {
	if w == nil || w.Resume == nil {
		return nil
	}
	return w.Resume()
}

// set sends a plan's services to the proxy and waits until it has applied them.
func (w *Web) set(out plan.Output) error {
	unused := len(out.Web)+len(out.Callees) == 0
	if w == nil || unused && w.isIdle() {
		return nil
	}
	both := maps.Clone(w.known())
	maps.Copy(both, out.Forwards)
	var outdated bool
	err := w.remember(both)
	if err == nil {
		s := routing.State{HTTP: w.HTTP, HTTPS: w.HTTPS, Services: out.Web, ACME: out.ACME, Proxies: out.Proxies, AccessLog: w.AccessLog}
		s.Published, s.Callees, s.Callers = w.published(out.IPVS), out.Callees, out.Callers
		s.ClosedByDefault = out.ClosedByDefault
		if len(out.Gateway.Web) > 0 {
			s.Devices = out.Gateway.Range.Devices()
		}
		w.mu.Lock()
		s.Moved = w.moved
		w.mu.Unlock()
		if w.Secrets != nil {
			s.Secrets, outdated = w.Secrets(out.Web, out.ACME, out.SecretsChanged)
		}
		err = w.Proxy.Set(s)
	}
	if err == nil {
		err = w.remember(out.Forwards)
	}
	w.mu.Lock()
	w.behind = outdated || err != nil
	w.idle = err == nil && unused
	w.mu.Unlock()
	if err != nil {
		return proxyError(out.IPVS, err)
	}
	return nil
}

// proxyError attributes an error to the mesh network and to those with callees, so that the others do not wait for the proxy.
func proxyError(s ipvs.State, err error) error {
	errs, seen := []error{&ipvs.NetworkError{VNI: s.MeshVNI, Err: fmt.Errorf("HTTP proxy: %w", err)}}, map[uint32]bool{}
	for _, svc := range s.Services {
		if svc.ByPacket && !seen[svc.VNI] {
			seen[svc.VNI] = true
			errs = append(errs, &ipvs.NetworkError{VNI: svc.VNI, Err: fmt.Errorf("calls to %s wait for the HTTP proxy", svc.Name)})
		}
	}
	return errors.Join(errs...)
}

// published returns the services that publish a port of the proxy on all addresses, by port. While a service has no active
// task, new connections reach the proxy.
func (w *Web) published(s ipvs.State) map[uint16]string {
	names := map[uint16]string{}
	for _, address := range slices.Concat(w.HTTP, w.HTTPS) {
		_, text, _ := net.SplitHostPort(address)
		port, _ := strconv.Atoi(text)
		for _, svc := range s.Services {
			if int(svc.Port) == port && svc.Protocol == ipvs.TCP && !svc.VIP.IsValid() && (svc.Hold || len(svc.Choosable()) > 0) {
				names[svc.Port] = svc.Name
			}
		}
	}
	return names
}

func (w *Web) isIdle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.idle
}

// remember stores the port forwards that the proxy may use from now on.
func (w *Web) remember(forwards map[string]uint16) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if maps.Equal(w.forwards, forwards) {
		return nil
	}
	w.forwards = maps.Clone(forwards)
	if len(forwards) == 0 {
		w.forwards = map[string]uint16{}
		if err := os.Remove(w.ForwardsFile); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	return durable.WriteJSON(w.ForwardsFile, forwards)
}
