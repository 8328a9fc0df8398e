package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Attacher is the part of the overlay that the driver needs.
type Attacher interface {
	// Attach creates a container's interface and returns the name of the end that the engine moves. It is
	// idempotent.
	Attach(overlay.Attachment) (peerName string, err error)
	// Detach removes the interface. An unknown ID is no error.
	Detach(id string) error
	// Namespace opens the network namespace of the container with an address on a network. It returns nil if there is none.
	Namespace(vni uint32, addr netip.Addr) (*os.File, error)
}

// Config configures a Driver.
type Config struct {
	// Socket is the path in the engine's plugin directory, such as /run/docker/plugins/meshd.sock. Its name
	// without ".sock" is the driver's name.
	Socket  string
	Overlay Attacher
	// Dir stores the data that the engine sends only once. It must last as long as the engine's networks do.
	Dir string
	// RequireTask refuses containers without the option mesh.task. The engine chooses their addresses, without knowing the cluster's.
	RequireTask bool
	// Confiner and Router are optional.
	Confiner Confiner
	Router   Router
	Logger   *slog.Logger
}

var _ map[Config]bool // it was released as comparable

// Confiner keeps tasks from the engine's DNS server in their containers, which may forward queries from the host.
type Confiner interface {
	// Confined reports whether a task must not reach that server. Call Driver.Reconfine when its result changes.
	Confined(task string) bool
}

// Watcher follows the results of Driver.Namespace.
type Watcher interface {
	// NamespaceChanged is called before the process of a task's container starts, and after the container has left the mesh network.
	NamespaceChanged(task string)
}

// Router gives containers their routes before their processes start. It is implemented by overlay.Overlay.
type Router interface {
	RouteContainers() (left bool)
}

const (
	// maxBody limits the size of a request in bytes.
	maxBody = 1 << 20
	// shutdownTimeout is how long active calls may take when the driver stops.
	shutdownTimeout = 3 * time.Second
)

// Driver is the remote network driver.
type Driver struct {
	watcher  Watcher
	cfg      Config
	store    *store
	listener net.Listener
	// waiting counts the goroutines that wait for a container's network namespace. They end when stopped is closed.
	waiting sync.WaitGroup
	stopped chan struct{}
	// confining is held for reading from a call of Config.Confiner until its result is in the kernel.
	confining sync.RWMutex
}

// New opens the socket. It should be called early, since the engine waits 15 s per call for a missing driver.
// The socket of an earlier process is replaced.
func New(cfg Config) (*Driver, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s, err := openStore(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("network driver: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(cfg.Socket), 0o755); err != nil {
		return nil, fmt.Errorf("network driver: %w", err)
	}
	if err := os.Remove(cfg.Socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("network driver: %w", err)
	}
	l, err := net.Listen("unix", cfg.Socket)
	if err != nil {
		return nil, fmt.Errorf("network driver: %w", err)
	}
	return &Driver{cfg: cfg, store: s, listener: l, stopped: make(chan struct{})}, nil
}

// Run serves the engine until ctx ends, and removes the socket, since the engine waits long for a socket that
// does not answer. watcher may be nil.
func (d *Driver) Run(ctx context.Context, watcher Watcher) error {
	d.watcher = watcher
	server := &http.Server{Handler: d.Handler(), ReadHeaderTimeout: 10 * time.Second}
	defer d.waiting.Wait()
	defer close(d.stopped)
	joined := d.store.endpoints(func(e endpoint) bool { return e.Mesh })
	d.waiting.Go(func() { d.redirectRunning(joined) })
	served := make(chan error, 1)
	go func() { served <- server.Serve(d.listener) }()
	select {
	case err := <-served:
		return fmt.Errorf("network driver: %w", err)
	case <-ctx.Done():
	}
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	err := server.Shutdown(stop)
	if errors.Is(err, context.DeadlineExceeded) {
		err = server.Close()
	}
	if serveErr := <-served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, serveErr)
	}
	return err
}

// Close closes the socket of a driver that has not run. Run closes it itself.
func (d *Driver) Close() error { return d.listener.Close() }

// Handler serves the driver's calls.
func (d *Driver) Handler() http.Handler {
	mux := http.NewServeMux()
	nothing := func([]byte) (any, error) { return struct{}{}, nil }
	calls := map[string]func([]byte) (any, error){
		"/Plugin.Activate": func([]byte) (any, error) {
			return map[string][]string{"Implements": {"NetworkDriver", "IpamDriver"}}, nil
		},
		"/NetworkDriver.GetCapabilities": func([]byte) (any, error) {
			return map[string]string{"Scope": "local", "ConnectivityScope": "global"}, nil
		},
		"/NetworkDriver.CreateNetwork":    decoded(d.createNetwork),
		"/NetworkDriver.DeleteNetwork":    decoded(d.deleteNetwork),
		"/NetworkDriver.CreateEndpoint":   decoded(d.createEndpoint),
		"/NetworkDriver.DeleteEndpoint":   decoded(d.deleteEndpoint),
		"/NetworkDriver.EndpointOperInfo": decoded(d.operInfo),
		"/NetworkDriver.Join":             decoded(d.join),
		"/NetworkDriver.Leave":            decoded(d.leave),
		// The load balancer handles published ports. The engine's own discovery and swarm mode are not used.
		"/NetworkDriver.ProgramExternalConnectivity": nothing,
		"/NetworkDriver.RevokeExternalConnectivity":  nothing,
		"/NetworkDriver.DiscoverNew":                 nothing,
		"/NetworkDriver.DiscoverDelete":              nothing,
		"/NetworkDriver.AllocateNetwork":             nothing,
		"/NetworkDriver.FreeNetwork":                 nothing,
	}
	maps.Copy(calls, addressCalls())
	for path, call := range calls {
		mux.HandleFunc("POST "+path, d.serve(path, call))
	}
	return mux
}

func decoded[T any](call func(T) (any, error)) func([]byte) (any, error) {
	return func(body []byte) (any, error) {
		var in T
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, fmt.Errorf("bad request: %w", err)
		}
		return call(in)
	}
}

// serve handles one call. The protocol returns an error as a field of a normal answer.
func (d *Driver) serve(path string, call func([]byte) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
		var out any
		if err == nil {
			out, err = call(body)
		}
		if err != nil {
			d.cfg.Logger.Warn("network driver call failed", "call", path, "error", err)
			out = map[string]string{"Err": err.Error()}
		}
		w.Header().Set("Content-Type", contentType)
		if err := json.NewEncoder(w).Encode(out); err != nil {
			d.cfg.Logger.Debug("engine closed the connection", "call", path, "error", err)
		}
	}
}

func (d *Driver) createNetwork(r createNetworkRequest) (any, error) {
	n, err := r.network()
	if err != nil {
		return nil, err
	}
	n.ChecksPorts, n.Open = true, new(false)
	return struct{}{}, d.store.change(func(s *saved) { s.Networks[r.NetworkID] = n })
}

func (d *Driver) deleteNetwork(r createNetworkRequest) (any, error) {
	return struct{}{}, d.store.change(func(s *saved) { delete(s.Networks, r.NetworkID) })
}

var errNoTask = errors.New("this container was not created through meshd, so it would get an address that the cluster has given away: " +
	`run "meshctl setup --docker-socket", or set DOCKER_HOST=unix:///run/meshd/meshd.sock, and create it again`)

func (d *Driver) createEndpoint(r endpointRequest) (any, error) {
	n, ok := d.store.network(r.NetworkID)
	if !ok {
		return nil, errUnknownNetwork
	}
	a, err := r.endpoint(n)
	if err != nil {
		return nil, err
	}
	if d.cfg.RequireTask && a.TaskID == "" && !*n.Open {
		return nil, errNoTask
	}
	if err := d.store.change(func(s *saved) { s.Endpoints[a.ID] = a }); err != nil {
		return nil, err
	}
	var out createEndpointResponse
	if r.Interface.MacAddress == "" {
		out.Interface.MacAddress = a.MAC
	}
	return out, nil
}

func (d *Driver) join(r endpointRequest) (any, error) {
	a, ok := d.store.endpoint(r.EndpointID)
	if !ok {
		return nil, errUnknownEndpoint
	}
	n, ok := d.store.network(r.NetworkID)
	if !ok {
		return nil, errUnknownNetwork
	}
	peer, err := d.cfg.Overlay.Attach(a.Attachment)
	if err != nil {
		return nil, err
	}
	if a.Mesh {
		a.Sandbox = r.SandboxKey
		d.store.note(a)
		d.waiting.Go(func() { _ = d.store.change(func(*saved) {}) }) // for OpenDialer; the engine need not wait
		if err := d.redirectQueries(a); err != nil {
			return nil, err
		}
	}
	groups, err := d.groupRoutes(n, a, r.SandboxKey)
	if err != nil {
		return nil, err
	}
	out := joinResponse{
		InterfaceName: interfaceName{SrcName: peer, DstPrefix: a.prefix(), DstName: a.InterfaceName},
		StaticRoutes:  append(n.routes(a.Addrs), groups...),
		// Otherwise the engine adds its own bridge interface to containers without a gateway, which gives them a second
		// egress path.
		DisableGatewayService: true,
	}
	if _, ok := netopt.PrefixFor(a.InterfaceName); !ok && a.InterfaceName != "" {
		d.cfg.Logger.Warn("engines up to version 29.7 ignore an interface name that does not end in 0", "task", a.TaskID, "name", a.InterfaceName)
	}
	if n.Mesh && !a.NoGateway {
		for _, g := range n.Gateways {
			if g.Is4() {
				out.Gateway = g.String()
			} else {
				out.GatewayIPv6 = g.String()
			}
		}
	}
	return out, nil
}

func (d *Driver) leave(r endpointRequest) (any, error) {
	var err error
	if e, ok := d.store.endpoint(r.EndpointID); ok && e.Mesh {
		err = d.restoreQueries(e)
	}
	return struct{}{}, errors.Join(err, d.cfg.Overlay.Detach(r.EndpointID))
}

func (d *Driver) deleteEndpoint(r endpointRequest) (any, error) {
	if e, ok := d.store.endpoint(r.EndpointID); ok && e.Mesh {
		defer d.announce(e)
	}
	err := d.cfg.Overlay.Detach(r.EndpointID)
	return struct{}{}, errors.Join(err, d.store.change(func(s *saved) { delete(s.Endpoints, r.EndpointID) }))
}

// operInfo returns nothing. But the engine calls it for every endpoint of a container whenever it has
// connected the container to another network, and before it starts the process. By then it has written each
// address with the container's name into /etc/hosts, in any order. Programs announce the address that they
// find there to their peers. It must be the one on the first network, and never the one on the mesh network,
// where containers do not reach each other.
func (d *Driver) operInfo(r endpointRequest) (any, error) {
	if d.cfg.Router != nil {
		d.cfg.Router.RouteContainers()
	}
	nothing := map[string]any{"Value": map[string]string{}}
	e, ok := d.store.endpoint(r.EndpointID)
	if !ok || e.Hosts == "" {
		return nothing, nil
	}
	first, others := d.store.otherAddrs(e)
	if err := editHosts(e.Hosts, e.Addrs, first, others); err != nil { // the container works without it
		d.cfg.Logger.Warn("container resolves its own name to its address on the ingress network", "task", e.TaskID, "error", err)
	}
	return nothing, nil
}
