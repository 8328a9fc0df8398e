package ipvs

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// Reconciler keeps a Balancer in the desired state. It retries what failed, repairs what
// other programs changed in the kernel, and ejects failing backends.
type Reconciler struct {
	balancer Balancer
	config   ReconcilerConfig
	wake     chan struct{}

	mu        sync.Mutex // guards all below; held during calls of the balancer
	want      State
	isSet     bool
	inSync    bool         // the last Set succeeded, so any difference is a change by another program
	drift     []Difference // changes by other programs, until an attempt to repair them succeeds
	failed    bool         // the last Set failed, and Run has not noticed yet
	ejector   ejector
	ejections map[EjectionCount]uint64

	repairsMu sync.Mutex
	repairs   map[string]uint64 // by kind
}

// ReconcilerConfig tunes a Reconciler. The zero value is usable.
type ReconcilerConfig struct {
	// Retry is the first pause after a failure. It doubles up to Resync. Default 500 ms.
	Retry time.Duration
	// Look is the interval between drift checks. It grows, up to Resync, so that
	// the checks take at most 1% of the time. Default 10 s.
	Look time.Duration
	// Resync is the time after which the state is set again in any case. Default 30 s.
	Resync time.Duration
	// Logger logs failures, repairs and ejections. The default is slog's.
	Logger *slog.Logger
}

// EjectionCount is the key by which ejections are counted.
type EjectionCount struct {
	Key     Key
	Service string
	Failure Failure
}

// NewReconciler returns a Reconciler of b. Run must be called for it to retry, repair and eject.
func NewReconciler(b Balancer, c ReconcilerConfig) *Reconciler {
	c.Retry = cmp.Or(c.Retry, 500*time.Millisecond)
	c.Look = cmp.Or(c.Look, 10*time.Second)
	c.Resync = cmp.Or(c.Resync, 30*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return &Reconciler{balancer: b, config: c, wake: make(chan struct{}, 1)}
}

// Set applies the state at once. If that fails, Run retries.
func (r *Reconciler) Set(s State) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.want, r.isSet = s, true
	r.forgetLocked()
	return r.applyLocked()
}

// applyLocked sets the desired state, with ejected backends marked. Run retries if that fails.
func (r *Reconciler) applyLocked() error {
	err := r.balancer.Set(r.ejector.apply(r.want))
	if r.inSync = err == nil; !r.inSync {
		r.failed = true
		tick.Wake(r.wake)
	}
	return err
}

// Close closes the balancer.
func (r *Reconciler) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.balancer.Close()
}

// Run retries, repairs and ejects until the context ends.
func (r *Reconciler) Run(ctx context.Context) error {
	var detecting sync.WaitGroup
	defer detecting.Wait()
	detecting.Go(func() { r.detectOutliers(ctx) })
	pause := r.config.Resync
	retry := tick.Backoff{Min: r.config.Retry, Max: r.config.Resync}
	due, look := time.Now().Add(pause), time.Now().Add(r.config.Look)
	for {
		wait := min(time.Until(due), time.Until(look))
		if back, any := r.untilReturn(); any {
			wait = min(wait, back)
		}
		timer := time.NewTimer(max(wait, 0))
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-r.wake:
			timer.Stop()
			if r.takeFailure() {
				retry.Reset()
				pause = retry.Next()
				due = time.Now().Add(pause)
			}
			continue
		case <-timer.C:
		}
		r.endEjections()
		if now := time.Now(); now.Before(due) {
			if now.Before(look) {
				continue
			}
			if !r.drifted() {
				look = time.Now().Add(min(max(r.config.Look, 100*time.Since(now)), r.config.Resync))
				continue
			}
		}
		look = time.Now().Add(r.config.Look)
		if err := r.resync(); err != nil {
			pause = retry.Next()
			r.config.Logger.Error("load balancer update failed", "err", err, "retry", pause)
		} else {
			retry.Reset()
			pause = r.config.Resync
		}
		due = time.Now().Add(pause)
	}
}

// takeFailure reports whether Set failed since the last call.
func (r *Reconciler) takeFailure() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	failed := r.failed
	r.failed = false
	return failed
}

// ---- drift ----

// Differences compares the kernel with a state and changes neither. It returns none if the
// balancer is no StateReader.
func (r *Reconciler) Differences(s State) ([]Difference, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.differencesLocked(s)
}

func (r *Reconciler) differencesLocked(s State) ([]Difference, error) {
	return drift(r.balancer, r.ejector.apply(s))
}

// drifted reports whether another program changed what the kernel holds.
func (r *Reconciler) drifted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isSet || !r.inSync {
		return false // a retry is due anyway
	}
	d, err := r.differencesLocked(r.want)
	return err != nil || len(d) > 0
}

// resync sets the desired state again, and counts what that repaired.
func (r *Reconciler) resync() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isSet {
		return nil
	}
	if r.inSync && len(r.drift) == 0 {
		r.drift, _ = r.differencesLocked(r.want) // Set returns the error if reading fails
	}
	err := r.balancer.Set(r.ejector.apply(r.want))
	if r.inSync = err == nil; r.inSync && len(r.drift) > 0 {
		r.noteRepairsLocked(r.drift)
		r.drift = nil
	}
	return err
}

// maxLogged limits the length of a log line.
const maxLogged = 10

// noteRepairsLocked counts and logs those differences that are gone.
func (r *Reconciler) noteRepairsLocked(before []Difference) {
	after, err := r.differencesLocked(r.want)
	if err != nil {
		return // the next resync fails, too, and logs it
	}
	repaired := slices.DeleteFunc(slices.Clone(before), func(d Difference) bool { return slices.Contains(after, d) })
	if len(repaired) == 0 {
		return
	}
	names := make([]string, len(repaired))
	r.repairsMu.Lock()
	defer r.repairsMu.Unlock()
	if r.repairs == nil {
		r.repairs = map[string]uint64{}
	}
	for i, d := range repaired {
		names[i] = d.What
		r.repairs[d.Kind]++
	}
	r.config.Logger.Warn("load balancer was changed by another program, repaired",
		"repairs", len(names), "what", strings.Join(names[:min(len(names), maxLogged)], ", "))
}

// Repairs returns how often Run repaired changes by other programs, by kind, since this process started.
func (r *Reconciler) Repairs() map[string]uint64 {
	r.repairsMu.Lock()
	defer r.repairsMu.Unlock()
	return maps.Clone(r.repairs)
}

// ---- outliers ----

// Ejected returns the backends that are ejected now.
func (r *Reconciler) Ejected() []Ejected {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ejector.list()
}

// Ejections counts ejections of the current services since this process started.
func (r *Reconciler) Ejections() map[EjectionCount]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.ejections)
}

// detectOutliers ejects failing backends until ctx ends, if the balancer detects them.
func (r *Reconciler) detectOutliers(ctx context.Context) {
	d, ok := r.balancer.(OutlierDetector)
	if !ok {
		return
	}
	for ctx.Err() == nil {
		if err := d.Suspects(ctx, r.eject); err != nil && ctx.Err() == nil {
			r.config.Logger.Error("outlier detection failed", "err", err, "retry", r.config.Resync)
		}
		tick.Sleep(ctx, r.config.Resync)
	}
}

// eject ejects a backend, unless too many of its service are ejected already.
func (r *Reconciler) eject(s Suspect) {
	r.mu.Lock()
	defer r.mu.Unlock()
	out, ok := r.ejector.eject(r.want, s, time.Now())
	if !ok {
		return
	}
	if r.ejections == nil {
		r.ejections = map[EjectionCount]uint64{}
	}
	r.ejections[EjectionCount{s.Key, out.Service, s.Failure}]++
	r.config.Logger.Warn("backend ejected", "service", out.Service, "of", s.Key.String(), "backend", backendText(s),
		"reason", fmt.Sprintf("%s %d times in a row", s.Failure, s.Count), "for", time.Until(out.Until).Round(time.Second), "times", out.Times)
	_ = r.applyLocked() // Run retries
	tick.Wake(r.wake)
}

func backendText(s Suspect) string {
	if s.Port == 0 && s.Asked == 0 {
		return s.Addr.String()
	}
	if s.Port == 0 {
		return fmt.Sprintf("%s, asked for port %d", s.Addr, s.Asked)
	}
	return fmt.Sprintf("%s port %d", s.Addr, s.Port)
}

// endEjections puts backends whose ejection is over back into service.
func (r *Reconciler) endEjections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	returned := r.ejector.expire(time.Now())
	for _, e := range returned {
		r.config.Logger.Info("backend returned to service", "service", e.Service, "of", e.Key.String(), "backend", backendText(e.Suspect))
	}
	if len(returned) > 0 {
		_ = r.applyLocked() // Run retries
	}
}

// untilReturn returns the time until endEjections has something to do, and false if no backend is ejected.
func (r *Reconciler) untilReturn() (time.Duration, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.ejector.next()
	return max(time.Until(at), 0), ok
}

// forgetLocked drops ejections and counts of services that are not desired any more.
func (r *Reconciler) forgetLocked() {
	r.ejector.keep(r.want)
	if len(r.ejections) == 0 {
		return
	}
	wanted := map[Key]bool{}
	for _, s := range r.want.Services {
		wanted[s.Key] = true
	}
	maps.DeleteFunc(r.ejections, func(c EjectionCount, _ uint64) bool { return !wanted[c.Key] })
}
