package lvs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/ipvs"
)

// Config configures a Balancer.
type Config struct {
	// Namespace opens the network namespace of the container with an address. It returns nil if the container has none yet, or has ended.
	Namespace func(ipvs.ClientAddr) (*os.File, error)
	// Logger logs errors of Run. The default is slog's.
	Logger *slog.Logger
}

const (
	// pollInterval is the interval at which Run looks for the namespaces of new containers.
	pollInterval = 100 * time.Millisecond
	// rereadEvery is the time after which Set reads a namespace again, in case another program changed it.
	rereadEvery = 20 * time.Second
)

// ErrUnsupported means that the kernel has no IPVS.
var ErrUnsupported = errors.New("this kernel has no IPVS (CONFIG_IP_VS; modprobe ip_vs)")

// Supported returns nil if the kernel has IPVS, and ErrUnsupported otherwise. It loads the kernel module.
func Supported() error {
	text, err := exec.Command("modprobe", "ip_vs").CombinedOutput()
	if _, there := os.Stat("/proc/net/ip_vs"); there == nil {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w: %s", ErrUnsupported, err, text)
	}
	return ErrUnsupported
}

// Balancer is an ipvs.Balancer for VIPs. It ignores published ports. Its methods may be called from several goroutines.
type Balancer struct {
	config Config

	mu    sync.Mutex // guards all below; held while a namespace is changed
	state ipvs.State
	// synced records what the namespaces of containers hold, by the container's first address. Containers without an entry have no namespace
	// yet, or setting them up failed.
	synced map[ipvs.ClientAddr]syncState
	// failures has the containers that could not be set up lately.
	failures map[ipvs.ClientAddr]failure
	// waited limits the rate of failing containers that Set reports.
	waited *rate.Limiter
}

// syncState is what was written to a namespace, and when. If the time is zero, the namespace must be read again.
type syncState struct {
	held  map[key]service
	marks map[netip.Addr]uint32
	at    time.Time
}

// New returns a Balancer. It changes nothing before the first Set.
func New(c Config) (*Balancer, error) {
	if err := Supported(); err != nil {
		return nil, err
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return newBalancer(c), nil
}

func newBalancer(c Config) *Balancer {
	return &Balancer{
		config: c, synced: map[ipvs.ClientAddr]syncState{}, failures: map[ipvs.ClientAddr]failure{},
		waited: rate.NewLimiter(rate.Every(newFailureEvery), newFailures),
	}
}

// Set writes the VIPs to the namespaces of the state's clients. Run does so for containers that start later. A container that keeps
// failing is left to Run. It may have caused the failure itself, and must not block the node from applying the state.
func (b *Balancer) Set(s ipvs.State) error {
	s, err := ipvs.Normalize(s)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = s
	var errs []error
	present := map[ipvs.ClientAddr]bool{}
	for _, c := range s.Clients {
		present[c.Addrs[0]] = true
		if err := b.syncClient(c); !b.failures[c.Addrs[0]].tolerated() {
			errs = append(errs, err)
		}
	}
	maps.DeleteFunc(b.synced, func(a ipvs.ClientAddr, _ syncState) bool { return !present[a] })
	maps.DeleteFunc(b.failures, func(a ipvs.ClientAddr, _ failure) bool { return !present[a] })
	return errors.Join(errs...)
}

// syncClient writes the VIPs to the namespace of a container, if they differ. b.mu must be held.
func (b *Balancer) syncClient(c ipvs.Client) error {
	last, ok := b.synced[c.Addrs[0]]
	if ok && time.Since(last.at) < rereadEvery && maps.EqualFunc(wanted(b.state, c), last.held, service.equal) {
		return nil
	}
	delete(b.synced, c.Addrs[0])
	if f := b.failures[c.Addrs[0]]; time.Now().Before(f.until) {
		return f.err
	}
	ns, err := b.config.Namespace(c.Addrs[0])
	if err != nil || ns == nil {
		return err
	}
	defer ns.Close()
	want := wanted(b.state, c) // computed late, because Run often polls containers that do not run yet
	var marks map[netip.Addr]uint32
	err = inside(ns, func() (err error) {
		marks, err = put(want, c, last)
		return err
	})
	if err != nil {
		err = fmt.Errorf("IPVS of the container at %s: %w", c.Addrs[0].Addr, err)
		f, known := b.failures[c.Addrs[0]]
		if !known && !b.waited.Allow() {
			f = failure{times: reported, until: time.Now()}
		}
		b.failures[c.Addrs[0]] = f.next(err, time.Now())
		return err
	}
	b.synced[c.Addrs[0]] = syncState{want, marks, time.Now()}
	return nil
}

// Run writes the VIPs to containers that start after Set, until ctx ends.
func (b *Balancer) Run(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	said := map[ipvs.ClientAddr]string{}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			b.syncNewClients(said)
		}
	}
}

// syncNewClients sets up containers that have no VIPs yet. It logs each error once.
func (b *Balancer) syncNewClients(said map[ipvs.ClientAddr]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.state.Clients {
		at := c.Addrs[0]
		if _, done := b.synced[at]; done {
			delete(said, at)
		} else if err := b.syncClient(c); err != nil && said[at] != err.Error() {
			said[at] = err.Error()
			b.config.Logger.Warn("load balancer setup in container failed", "container", at.Addr, "err", err)
		}
	}
}

// Held returns the VIPs and clients of the last Set. Damage compares them with the kernel.
func (b *Balancer) Held() (ipvs.State, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := ipvs.State{Clients: b.state.Clients}
	for _, s := range b.state.Services {
		if !s.Published() {
			out.Services = append(out.Services, s)
		}
	}
	return out, nil
}

// Damage lists differences between the namespaces of containers and the state. The next Set repairs them.
func (b *Balancer) Damage() ([]ipvs.Difference, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []ipvs.Difference
	var errs []error
	for _, c := range b.state.Clients {
		last, ok := b.synced[c.Addrs[0]]
		if !ok {
			continue // Run will set it up
		}
		found, err := b.examine(c, last)
		if len(found) > 0 || err != nil {
			last.at = time.Time{}
			b.synced[c.Addrs[0]] = last
		}
		out, errs = append(out, found...), append(errs, err)
	}
	return out, errors.Join(errs...)
}

func (b *Balancer) examine(c ipvs.Client, last syncState) ([]ipvs.Difference, error) {
	ns, err := b.config.Namespace(c.Addrs[0])
	if err != nil || ns == nil {
		return nil, err // the container has ended
	}
	defer ns.Close()
	var found []string
	err = inside(ns, func() error {
		s, err := openNamespace(last.marks, maxEntries(last.held))
		if err != nil {
			return err
		}
		defer s.close()
		found = s.differences(last.held)
		return nil
	})
	if err != nil { // the container may have caused it, so it is not a failure of the node
		found = []string{err.Error()}
	}
	var out []ipvs.Difference
	for _, what := range found {
		out = append(out, ipvs.Difference{Kind: "container", What: fmt.Sprintf("IPVS of the container at %s: %s", c.Addrs[0].Addr, what), Want: "as its services need", Have: "changed"})
	}
	return out, nil
}

// Close does nothing. IPVS continues to balance.
func (b *Balancer) Close() error { return nil }

// Remove removes everything from the containers' namespaces, when the node changes to another balancer.
func (b *Balancer) Remove() error {
	b.mu.Lock()
	clients := slices.Clone(b.state.Clients)
	b.mu.Unlock()
	return b.Set(ipvs.State{Clients: clients})
}
