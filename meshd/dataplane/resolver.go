package dataplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/dns/ebpf"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/lookups"
)

// Resolver answers DNS queries of containers. It starts first and ends last. It keeps its tables in a file, from which a standby answers
// after the daemon's end, and the next daemon until it gets a view.
//
//	GOROUTINE  OWNS                 ENDS WITH
//	Run        see package dns      Close
//	keeper     see package standby  Close
type Resolver struct {
	*dns.Server
	// Lookups is the server's gate.
	Lookups *lookups.Table
	// Limits counts for the server and for Lookups.
	Limits overlimit.Counter
	keeper *standby.Supervisor
	// stop ends the keeper, and then the server.
	stop [2]func()
}

// OpenResolver starts a resolver with the tables that an earlier daemon saved, if there are any. The program must serve standby.Command.
func OpenResolver(cfg standby.Config) (*Resolver, error) {
	r := &Resolver{}
	table, complete := lookups.Open(lookups.Config{
		Dir: filepath.Join(filepath.Dir(cfg.Path), "lookups"), Logger: cfg.Logger, Limits: &r.Limits,
		Search: func() []string { return dns.SystemSearch(machine.ResolvConf) },
		Inside: func(client netip.Addr, name string) bool { return r.Lookup(client, name).Known },
	})
	r.Server, r.Lookups = dns.New(dns.Config{Logger: cfg.Logger, Gate: table, OnLimit: r.countLimit}), table
	data, err := os.ReadFile(cfg.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read saved names: %w", err)
	}
	var saved dns.State
	if !complete || json.Unmarshal(data, &saved) != nil { // without their rules, the clients could resolve every name
		saved = dns.State{}
	}
	standby.ConnectToContainers(r.Server, cfg.DriverDir) // until Attach
	r.Server.Set(saved)
	cfg.Server = r.Server
	r.keeper = standby.New(cfg, r.names(saved))
	r.stop = [2]func(){start(r.keeper.Run), start(func(ctx context.Context) { _ = r.Run(ctx) })} // its error is nil
	return r, nil
}

func (r *Resolver) countLimit(name string, value int, client netip.Addr) {
	r.Limits.Add(overlimit.Event{Limit: name, Value: value, Client: client})
}

func start(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Attach connects the resolver to the engine's network driver, and reports lookups to record; see lookups.Table.OnLookup.
// OpenResolver cannot do that: containers query the resolver all the time, so it must serve before the driver opens.
func (r *Resolver) Attach(driver *attach.Driver, record func(w *policy.Workload, name string, refused bool)) {
	r.Lookups.OnLookup(record)
	r.SetNext(driver.DialEngineResolver)
	r.SetInside(driver.DialFrom)
	r.Lookups.OnConfine(driver.Reconfine)
}

// AnswerInKernel has the kernel answer queries that containers repeat, until this process ends. It does nothing if
// the overlay does not use eBPF.
func (r *Resolver) AnswerInKernel(o *overlay.Overlay, path Datapath) error {
	if path.Driver == overlay.DriverBridge {
		return nil
	}
	answers, err := ebpf.New(o.HooksPath())
	if err != nil {
		return err
	}
	if err := o.AnswerQueries(answers.Program()); err != nil {
		return errors.Join(err, answers.Close())
	}
	r.Offload(answers)
	return nil
}

// Set replaces the tables.
func (r *Resolver) Set(s dns.State) {
	r.Server.Set(s)
	r.keeper.Set(r.names(s))
}

func (r *Resolver) names(s dns.State) standby.Names {
	names := standby.Names{State: s}
	for client := range s.Clients {
		if _, limited := r.Lookups.Allows(client, ""); limited {
			names.Limited = append(names.Limited, client)
		}
	}
	slices.SortFunc(names.Limited, netip.Addr.Compare)
	return names
}

// Close stops the resolver, and lets the standby take over.
func (r *Resolver) Close() error {
	err := r.Lookups.Save()
	for _, stop := range r.stop {
		stop()
	}
	return err
}
