package ebpf

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/policy"
)

// Pipeline is the data path that runs the filter's programs. The overlay implements it.
type Pipeline interface {
	// HooksPath returns the path of the pinned program array.
	HooksPath() string
	// SetPolicyStages makes all packets of containers pass the programs with these file descriptors.
	SetPolicyStages(out, in int) error
	ClearPolicyStages() error
}

// Filter implements policy.Filter. Set also removes expired connections, so it should be called about every ten seconds.
type Filter struct {
	// Containers is optional. Set it before the first call of a method.
	Containers conntable.Containers

	pipeline Pipeline
	spec     func() (*ebpf.CollectionSpec, error)
	// kernel is nil while there is no policy.
	kernel *kernel
	// installed says that the pipeline has got the programs of kernel.
	installed bool
	// nextRead is the earliest time for reading all rules again.
	nextRead time.Time
	limit    conntable.Limit
	log      *slog.Logger
	// Since the last sweep, the rules or their addresses have changed, and this process has changed connections.
	changed, miscounted bool

	sweeping sync.Mutex // is held during a sweep, and guards the schedule
	schedule conntable.Schedule
}

// readPause is how much longer than the last reading of all rules the pause after it is. DNS responses wait meanwhile.
const readPause = 100

// New returns a filter with room for so many connections, or with the default for zero. It loads nothing until there is a policy.
func New(p Pipeline, limit conntable.Limit, log *slog.Logger) *Filter {
	f := &Filter{pipeline: p, spec: loadPolicy, log: log}
	pins := []string{filepath.Join(f.dir(), policyMapFlows), filepath.Join(f.dir(), formerFlows)}
	f.limit = limit.Holding(pins, 1, log.With("table", "policy"))
	return f
}

// Close releases the programs and maps. The pipeline goes on using them.
func (f *Filter) Close() error {
	f.sweeping.Lock()
	defer f.sweeping.Unlock()
	if f.kernel != nil {
		f.kernel.objects.Close()
	}
	f.kernel, f.installed = nil, false
	return nil
}

func (f *Filter) dir() string { return filepath.Join(filepath.Dir(f.pipeline.HooksPath()), "policy") }

func (f *Filter) load() error {
	if f.kernel != nil {
		return nil
	}
	spec, err := f.spec()
	if err == nil {
		f.kernel, err = load(spec, f.limit, f.pipeline.HooksPath(), f.dir())
	}
	if err != nil {
		return fmt.Errorf("load programs of network policy: %w", err)
	}
	return nil
}

// Set replaces the state in one step. A state without workloads removes the filter, also that of an earlier process.
func (f *Filter) Set(s policy.State, grants []policy.Grant) error {
	if len(s.Workloads) == 0 {
		if err := f.pipeline.ClearPolicyStages(); err != nil {
			return err
		}
		return errors.Join(f.Close(), os.RemoveAll(f.dir()))
	}
	if err := f.load(); err != nil {
		return err
	}
	err := f.write(compile(s, grants))
	if f.kernel.generation == 0 && err != nil {
		return err // programs without a state would drop all packets
	}
	err = errors.Join(err, f.install())
	f.startSweepIfDue()
	return err
}

// write looks for changes by others only if the content is the same as before, so that a new rule does not wait for that.
func (f *Filter) write(c content) error {
	k := f.kernel
	if began := time.Now(); began.After(f.nextRead) && k.active().has(c) {
		if err := errors.Join(k.banks[0].read(), k.banks[1].read()); err != nil {
			return err
		}
		f.nextRead = began.Add(readPause * time.Since(began))
	}
	if k.active().has(c) {
		return nil
	}
	f.changed = true
	return k.set(c)
}

func (f *Filter) install() error {
	programs := f.kernel.objects.Programs
	set := func() error {
		return f.pipeline.SetPolicyStages(programs[policyProgPolicyOut].FD(), programs[policyProgPolicyIn].FD())
	}
	if f.installed {
		return set()
	}
	if err := f.kernel.takeOver(f.dir(), set); err != nil {
		return err
	}
	awaitDecisions()
	f.installed = true
	return nil
}

// awaitDecisions returns when the data path has forgotten which packets it may send past the stages.
func awaitDecisions() { <-time.After(datapath.KeptFor) }

// Grant adds grants to the current state.
func (f *Filter) Grant(grants []policy.Grant) error {
	if f.kernel == nil {
		return nil
	}
	return f.kernel.active().grants.add(compileGrants(grants))
}

// Events returns and forgets the events, including those from while no process was running.
func (f *Filter) Events() ([]policy.Event, uint64, error) {
	if f.kernel == nil {
		return nil, 0, nil
	}
	t, _, err := f.kernel.tally.Get(0)
	if err != nil {
		return nil, 0, err
	}
	if err := f.kernel.tally.Put(0, tally{}); err != nil {
		return nil, 0, err
	}
	counts, err := f.kernel.events.All()
	if err != nil {
		return nil, 0, err
	}
	var events []policy.Event
	for e, count := range counts {
		// The count may have grown since.
		if err := f.kernel.objects.Maps[policyMapEvents].LookupAndDelete(&e, &count); err != nil {
			return events, uint64(t.Lost), fmt.Errorf("take event of network policy: %w", err)
		}
		events = append(events, policy.Event{Connection: e.Of.connection(e.Inbound != 0), Refused: e.Refused != 0, Count: count})
	}
	return events, uint64(t.Lost), nil
}
