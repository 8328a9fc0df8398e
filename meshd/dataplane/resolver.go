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

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/dns/ebpf"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy/lookups"
)

// Resolver answers DNS queries of containers. It keeps the interruption short when the daemon restarts: it starts first and ends last, and
// Close saves its tables to a file, from which the next daemon answers until it gets a view.
//
// | goroutine | owns            | ends with |
// |-----------|-----------------|-----------|
// | Run       | see package dns | Close     |
type Resolver struct {
	*dns.Server
	// Lookups is the server's gate.
	Lookups *lookups.Table
	path    string
	state   dns.State // written by the data plane, and read by Close after the data plane has ended
	told    bool
	end     context.CancelFunc
	ended   chan struct{}
}

// OpenResolver starts a resolver with the tables that an earlier daemon saved at path, if there are any.
func OpenResolver(path string, cfg dns.Config) (*Resolver, error) {
	ctx, end := context.WithCancel(context.Background())
	r := &Resolver{path: path, end: end, ended: make(chan struct{})}
	table, complete := lookups.Open(lookups.Config{
		Dir: filepath.Join(filepath.Dir(path), "lookups"), Logger: cfg.Logger,
		Search: func() []string { return dns.SystemSearch(machine.ResolvConf) },
		Inside: func(client netip.Addr, name string) bool { return r.Lookup(client, name).Known },
	})
	cfg.Gate = table
	r.Server, r.Lookups = dns.New(cfg), table
	if !complete {
		_ = os.Remove(path) // without their rules, the clients could resolve every name
	}
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		end()
		return nil, fmt.Errorf("read saved names: %w", err)
	}
	if json.Unmarshal(data, &r.state) != nil {
		r.state = dns.State{} // there is no file, or it is from another version
	}
	r.Server.Set(r.state)
	go func() {
		defer close(r.ended)
		_ = r.Run(ctx) // its error is nil
	}()
	return r, nil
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

// Set replaces the tables, and removes the file of an earlier daemon.
func (r *Resolver) Set(s dns.State) {
	r.state = s
	r.Server.Set(s)
	if !r.told {
		r.told = true
		_ = os.Remove(r.path) // the file may not exist
	}
}

// Close saves the tables for the next daemon and stops the resolver.
func (r *Resolver) Close() error {
	defer func() {
		r.end()
		<-r.ended
	}()
	if err := r.Lookups.Save(); err != nil {
		return err
	}
	data, err := json.Marshal(r.state)
	if err == nil {
		err = durable.Replace(r.path, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save names for the next daemon: %w", err)
	}
	return nil
}
