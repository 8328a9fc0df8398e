package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/replay"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/meshd/routing/recent"
)

// outcome is how a request has ended.
type outcome int

const (
	outcomeSucceeded outcome = iota // includes the client's own mistakes, such as 404
	outcomeFailed
	outcomeShed      // 503 with Retry-After
	outcomeAbandoned // by the client, before any sign of a failure
)

// statusClientClosed is what nginx logs for a client that did not wait for the response.
const statusClientClosed = 499

// outcome classifies a request. It is valid in done. The response may be the proxy's own: see responded and backend.
func (x *exchange) outcome() outcome {
	switch {
	case x.status == http.StatusServiceUnavailable && x.Header()["Retry-After"] != nil:
		return outcomeShed
	case x.status == statusClientClosed && x.backend != nil && x.backend.frozen():
		return outcomeFailed
	case x.status >= http.StatusInternalServerError, x.status == http.StatusOK && grpcBlamesServer(x.Header()):
		return outcomeFailed
	case x.status == statusClientClosed, x.undelivered, x.aborted && x.left():
		return outcomeAbandoned
	case x.aborted:
		return outcomeFailed
	}
	return outcomeSucceeded
}

// done counts and logs a request. It must be deferred directly, to notice an aborted response.
func (x *exchange) done() {
	if reason := recover(); reason != nil {
		x.aborted = true
		defer panic(reason)
	}
	took := time.Since(x.start)
	if x.responded {
		x.backend.active.Add(-1)
	}
	if x.target != nil {
		x.target.stats.active.Add(-1)
		x.target.stats.count(x.status, took, x.written)
		if x.target.service.Name != "" { // see call.direct
			x.proxy.figures.Record(x.start.Add(took), x.series(), x.result(), cmp.Or(x.latency, took))
		}
		if x.stall.Stalled() {
			x.overLimit(overlimit.HTTPStall, 0)
		}
		x.remember(took)
		x.countAttempt(took)
	}
	if l := x.proxy.access.Load(); l != nil {
		e := accessEntry{Client: x.client, User: x.user, Host: x.host, Start: x.start, Took: took, Status: x.status, Written: x.written}
		if x.backend != nil {
			e.Task = x.backend.name
		}
		l.Write(x.request, e)
	}
	x.proxy.clients.Requests.Add(-1)
}

func (x *exchange) series() measure.Key {
	k := measure.Key{Service: x.target.service.Name}
	switch {
	case x.caller == nil:
		k.Host, k.Path = x.site, x.target.Path
	case x.caller.Service == "":
		k.Caller = measure.Containers
	default:
		k.Caller = x.caller.Name
	}
	return k
}

// result is the outcome as users see it. A client that leaves during the response has been served, since most streams end that way.
func (x *exchange) result() measure.Result {
	switch o := x.outcome(); {
	case o == outcomeFailed:
		return measure.Failed
	case o == outcomeShed:
		return measure.Shed
	case x.status == statusClientClosed:
		return measure.Canceled
	}
	return measure.Succeeded
}

// handleRequests responds with the samples of this process, and of those that it has replaced and that still drain.
func (p *Proxy) handleRequests(w http.ResponseWriter, r *http.Request) {
	var earlier []measure.Sample
	_ = p.askPredecessor(r, &earlier) // it may have ended
	_ = json.NewEncoder(w).Encode(append(earlier, p.figures.Recent(time.Now())...))
}

func (p *Proxy) handleUse(w http.ResponseWriter, _ *http.Request) {
	p.mu.Lock() // the view's former backends must be closed
	v := p.view.Load()
	p.mu.Unlock()
	out, sleep := map[string]routing.Use{}, v.state.Sleep()
	busy := map[string]bool{}
	for _, b := range v.backends {
		busy[b.task] = busy[b.task] || b.active.Load() > 0
	}
	tasks := v.state.TasksAmong(busy)
	for id, g := range v.gauges {
		u := g.Read()
		u.Busy = tasks[id]
		sleeping, known := sleep[id]
		u.Awake = known && !sleeping
		out[id] = u
	}
	_ = json.NewEncoder(w).Encode(out)
}

// askPredecessor repeats a GET request to the process that this one has replaced, if there is one.
func (p *Proxy) askPredecessor(r *http.Request, out any) error {
	p.mu.Lock()
	socket := p.predecessor
	p.mu.Unlock()
	if socket == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://proxy"+r.URL.RequestURI(), nil)
	if err != nil {
		return err
	}
	res, err := controlClient(socket).Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return json.NewDecoder(res.Body).Decode(out)
}

// remember records a request for the verdict on updates, if it says something about a task.
func (x *exchange) remember(took time.Duration) {
	o, caller := x.outcome(), ""
	if x.hung(took) {
		o = outcomeFailed
	}
	if x.backend == nil || o == outcomeShed || o == outcomeAbandoned {
		return
	}
	if x.caller != nil {
		caller = x.caller.Name // not its task, which the same deploy may replace
	}
	r := recent.Request{Task: x.backend.task, Client: recent.Client(caller, x.client), Failed: o == outcomeFailed, Path: x.request.URL.Path}
	x.proxy.recent.Add(x.target.service.ID, r, x.start.Add(took))
}

// countAttempt counts a request for the list of problems.
func (x *exchange) countAttempt(took time.Duration) {
	s, r := x.target.stats, attempts.Succeeded
	if x.responded {
		x.backend.answered.Store(x.start.Add(took).UnixNano())
	}
	switch o := x.outcome(); {
	case x.unserved, x.status == statusClientClosed && x.backend == nil && len(x.target.backends) == 0 && x.target.sleep.Wait == 0:
		s.unserved.Add(1)
		return
	case x.refused && !x.responded:
		r = attempts.Refused
	case x.backend != nil && (x.hung(took) || x.frozen(took)), x.status == http.StatusGatewayTimeout && !x.responded:
		r = attempts.Silent
	case x.status == statusClientClosed, x.status == http.StatusOK && x.responded && x.backend.closed.Load(): // a stream ends with its task
		return
	case o == outcomeFailed, o == outcomeShed:
		r = attempts.Broken
	case x.status >= http.StatusBadRequest:
		r = attempts.Rejected
	case x.status >= http.StatusMultipleChoices:
		r = attempts.Redirected
	}
	s.attempts.Add(x.client, r, 1)
}

// frozen reports whether the client gave up on a task that has not responded to anybody for much longer than a long poll takes.
func (x *exchange) frozen(took time.Duration) bool {
	if x.status != statusClientClosed || took < hangTime {
		return false
	}
	silence := min(time.Since(x.backend.created), time.Since(time.Unix(0, x.backend.answered.Load())))
	return silence > 2*time.Duration(x.target.stats.slowest.Load())
}

// hangTime is a little less than the shortest common timeout of clients.
const hangTime = 900 * time.Millisecond

// hung reports whether the client gave up after a longer wait than any recent response has needed. That spares long polls, of which
// a new task ends the abandoned ones first. A slow error is no long poll, and neither is the wait for a connection.
func (x *exchange) hung(took time.Duration) bool {
	slow := &x.target.stats.slow
	if x.unreached {
		return x.status == statusClientClosed && !x.responded
	}
	if x.responded && x.latency >= hangTime && x.status < http.StatusInternalServerError {
		before := time.Unix(slow.Swap(time.Now().Unix()), 0)
		if slowest := &x.target.stats.slowest; time.Since(before) > recent.Span || int64(x.latency) > slowest.Load() {
			slowest.Store(int64(min(x.latency, recent.Span)))
		}
	}
	return x.status == statusClientClosed && !x.responded && took >= hangTime && time.Since(time.Unix(slow.Load(), 0)) > recent.Span
}

// awaitsResult reports whether the task is new in an update that is being judged. An ejection would hide its errors until no old task is
// left.
func (x *exchange) awaitsResult() bool {
	return time.Since(x.backend.created) < time.Minute && x.proxy.recent.Watched(x.target.service.ID)
}

// stats counts the requests of a route.
type stats struct {
	classes   [classes]atomic.Uint64 // by the first digit of the status
	durations [len(bounds) + 1]atomic.Uint64
	nanos     atomic.Uint64 // sum of all durations
	bytes     atomic.Uint64 // of response bodies
	retries   atomic.Uint64
	unserved  atomic.Int64 // see routing.Traffic
	active    atomic.Int64
	waiting   atomic.Int64 // for a task
	slow      atomic.Int64 // the Unix time of the last response that needed hangTime to begin
	slowest   atomic.Int64 // how long the slowest of those in a row has needed
	begun     atomic.Int64 // the responses that have begun well; a stream may not end for days
	woken     atomic.Int64 // the Unix time in nanoseconds of the last wake, or zero
	up        atomic.Int64 // the same for when the application was found to be up after a wake
	listened  time.Time    // when a task of a callee was last known to listen; guarded by Proxy.mu
	attempts  attempts.Counter
	budget    replay.Budget
}

const classes = 6

// bounds are the upper bounds of the latency histogram's buckets.
var bounds = [...]time.Duration{
	5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

func (s *stats) count(status int, took time.Duration, bytes int64) {
	const class = 100
	s.classes[min(max(status/class, 0), classes-1)].Add(1)
	i := 0
	for i < len(bounds) && took > bounds[i] {
		i++
	}
	s.durations[i].Add(1)
	s.nanos.Add(uint64(took))
	s.bytes.Add(uint64(bytes))
}

// handleVitals responds with routing.Vitals. It leaves out the routes that have had no request, unless the parameter all is true.
func (p *Proxy) handleVitals(w http.ResponseWriter, r *http.Request) {
	v, all, now := p.view.Load(), r.FormValue("all") == "true", time.Now()
	if !v.state.Needed() {
		http.Error(w, "it has received no routes", http.StatusServiceUnavailable)
		return
	}
	out := routing.Vitals{PID: os.Getpid(), Faults: p.callFaults(v), Taken: p.takenPorts(v), Limits: p.limits.Read()}
	add := func(t *target, way string) {
		if traffic := t.traffic(way); all || traffic.Total+traffic.Unserved > 0 {
			out.Traffic = append(out.Traffic, traffic)
		}
	}
	for _, t := range v.targets {
		add(t, t.FirstHost()+t.Path)
	}
	for at, c := range v.callees {
		add(c.http1, "calls to "+at.String())
	}
	for _, at := range v.places {
		valid, failure := p.certs.Validity(at.Host), p.certs.Failure(at.Host)
		if now.Before(valid.WarnAt()) || valid.NotAfter.IsZero() && failure == "" {
			continue
		}
		for _, t := range at.targets {
			if !t.Plain {
				out.Overdue = append(out.Overdue, routing.Overdue{Service: t.service.ID, Host: at.Host, Expires: valid.NotAfter, Error: failure})
			}
		}
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (t *target) traffic(way string) routing.Traffic {
	out := routing.Traffic{Service: t.service.ID, Route: way, Problem: t.problem, Counts: t.stats.attempts.Read()}
	out.Unserved, out.Succeeded = t.stats.unserved.Load(), t.stats.begun.Load()
	if t.Name != "" {
		out.Route += " (route " + t.Name + ")"
	}
	for _, b := range t.backends[:min(len(t.backends), routing.NamedTasks)] {
		out.Tasks = append(out.Tasks, b.cookie)
	}
	return out
}
