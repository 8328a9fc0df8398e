// Package ipvstest provides a fake Balancer, and the tests that every Balancer must pass.
package ipvstest

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/meshd/meshd/ipvs"
)

// ErrClosed is the error of a closed Fake.
var ErrClosed = errors.New("balancer is closed")

// Fake is a Balancer that only stores its state. Its methods may be called from several goroutines.
type Fake struct {
	mu     sync.Mutex // guards all below
	held   ipvs.State
	sets   int
	err    error
	closed bool
	report func(ipvs.Suspect)
}

var (
	_ ipvs.Balancer        = (*Fake)(nil)
	_ ipvs.OutlierDetector = (*Fake)(nil)
)

// Suspects reports what Accuse passes.
func (f *Fake) Suspects(ctx context.Context, report func(ipvs.Suspect)) error {
	f.mu.Lock()
	f.report = report
	f.mu.Unlock()
	<-ctx.Done()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.report = nil
	return ctx.Err()
}

// Accuse reports a failing backend. It returns false if Suspects is not running.
func (f *Fake) Accuse(s ipvs.Suspect) bool {
	f.mu.Lock()
	report := f.report
	f.mu.Unlock()
	if report != nil {
		report(s)
	}
	return report != nil
}

// Set stores the state, or returns the error of Fail.
func (f *Fake) Set(s ipvs.State) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sets++
	if f.closed {
		return ErrClosed
	}
	if f.err != nil {
		return f.err
	}
	n, err := ipvs.Normalize(s)
	if err != nil {
		return err
	}
	f.held = n
	return nil
}

// Close makes every later Set fail.
func (f *Fake) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	return nil
}

// Fail makes every later Set return err, which may be nil.
func (f *Fake) Fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// Held returns the state of the last successful Set, normalized.
func (f *Fake) Held() (ipvs.State, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := f.held
	out.Services = slices.Clone(out.Services)
	return out, nil
}

// Sets returns the number of calls of Set.
func (f *Fake) Sets() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sets
}
