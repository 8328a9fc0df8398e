package ipvs

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Outlier ejection: a backend that keeps failing while another one of its service succeeds gets no
// new connections for a while. An OutlierDetector reports failing backends, ejector decides, and
// Reconciler applies the decision. At most half of the backends of a service are ejected. A backend
// that returns is on probation: one more failure ejects it again, unless a connection succeeds first.

// Ejected is a backend that gets no new connections until a time.
type Ejected struct {
	Suspect
	// Service is the name of the service.
	Service string
	Until   time.Time
	// Times is the number of ejections in close succession.
	Times int
}

// backendID identifies a backend of a service.
type backendID struct {
	key  Key
	addr netip.Addr
	port uint16
}

// record is the history of a backend. It is kept for a while after Until, so that the next ejection
// of a backend that keeps failing lasts longer.
type record struct {
	Ejected
	duration time.Duration
	out      bool
}

// ejector decides which backends are ejected. It has no lock and no clock.
type ejector struct{ records map[backendID]*record }

// eject ejects a backend, unless too many backends of its service are ejected already.
func (e *ejector) eject(want State, s Suspect, now time.Time) (Ejected, bool) {
	i := slices.IndexFunc(want.Services, func(svc Service) bool { return svc.Key == s.Key })
	if i < 0 || want.Services[i].Ejection.After == 0 {
		return Ejected{}, false
	}
	svc := want.Services[i]
	if !slices.ContainsFunc(svc.Backends, func(b Backend) bool { return b.Addr.Unmap() == s.Addr && b.Port == s.Port && !b.Draining }) {
		return Ejected{}, false
	}
	at := backendID{s.Key, s.Addr, s.Port}
	r := e.records[at]
	if r != nil && r.out || e.out(svc) >= maxEjected(svc) {
		return Ejected{}, false
	}
	if r == nil || s.Worked {
		r = &record{duration: svc.Ejection.First}
		if e.records == nil {
			e.records = map[backendID]*record{}
		}
		e.records[at] = r
	} else {
		r.duration = min(2*r.duration, svc.Ejection.Longest)
	}
	r.Ejected = Ejected{Suspect: s, Service: svc.Name, Until: now.Add(r.duration), Times: r.Times + 1}
	r.out = true
	return r.Ejected, true
}

// maxEjected returns how many backends of a service may be ejected: half of those that do not drain.
func maxEjected(s Service) int {
	serving := 0
	for _, b := range s.Backends {
		if !b.Draining {
			serving++
		}
	}
	return serving / 2
}

// out returns the number of ejected backends of a service, without those that drain.
func (e *ejector) out(s Service) int {
	n := 0
	for _, b := range s.Backends {
		if r := e.records[backendID{s.Key, b.Addr.Unmap(), b.Port}]; r != nil && r.out && !b.Draining {
			n++
		}
	}
	return n
}

// expire ends ejections whose time is over, and returns them. It forgets backends that have not
// failed for twice the duration of their last ejection.
func (e *ejector) expire(now time.Time) (returned []Ejected) {
	for at, r := range e.records {
		switch {
		case r.out && !now.Before(r.Until):
			r.out = false
			returned = append(returned, r.Ejected)
		case !r.out && now.Sub(r.Until) > 2*r.duration:
			delete(e.records, at)
		}
	}
	return returned
}

// next returns the end of the next ejection, and false if there is none.
func (e *ejector) next() (time.Time, bool) {
	var first time.Time
	for _, r := range e.records {
		if r.out && (first.IsZero() || r.Until.Before(first)) {
			first = r.Until
		}
	}
	return first, !first.IsZero()
}

// keep forgets backends that are not desired any more. If more than half of the remaining backends
// of a service are ejected, those whose ejection ends first return at once.
func (e *ejector) keep(want State) {
	if len(e.records) == 0 {
		return
	}
	wanted := map[backendID]bool{}
	for _, s := range want.Services {
		for _, b := range s.Backends {
			wanted[backendID{s.Key, b.Addr.Unmap(), b.Port}] = s.Ejection.After > 0
		}
	}
	for at := range e.records {
		if !wanted[at] {
			delete(e.records, at)
		}
	}
	for _, s := range want.Services {
		for range max(e.out(s)-maxEjected(s), 0) {
			e.nextToReturn(s).out = false
		}
	}
}

// nextToReturn returns the ejected backend of a service whose ejection ends first.
func (e *ejector) nextToReturn(s Service) *record {
	var first *record
	for _, b := range s.Backends {
		r := e.records[backendID{s.Key, b.Addr.Unmap(), b.Port}]
		if r != nil && r.out && !b.Draining && (first == nil || r.Until.Before(first.Until)) {
			first = r
		}
	}
	return first
}

// apply returns the state with ejected backends marked. It does not modify s.
func (e *ejector) apply(s State) State {
	if _, any := e.next(); !any {
		return s
	}
	s.Services = slices.Clone(s.Services)
	for i, svc := range s.Services {
		if e.out(svc) == 0 {
			continue
		}
		s.Services[i].Backends = slices.Clone(svc.Backends)
		for j, b := range svc.Backends {
			r := e.records[backendID{svc.Key, b.Addr.Unmap(), b.Port}]
			s.Services[i].Backends[j].Ejected = r != nil && r.out && !b.Draining
		}
	}
	return s
}

// list returns all ejected backends, sorted.
func (e *ejector) list() []Ejected {
	var out []Ejected
	for _, r := range e.records {
		if r.out {
			out = append(out, r.Ejected)
		}
	}
	slices.SortFunc(out, func(a, b Ejected) int {
		return cmp.Or(compareKeys(a.Key, b.Key), a.Addr.Compare(b.Addr), cmp.Compare(a.Port, b.Port))
	})
	return out
}
