package linkwatch

import (
	"cmp"
	"time"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/overlay"
)

const (
	// inARow is the number of examinations after which a link is broken. A broken one is not measured after as many without the peer's reply.
	inARow = 3
	// fading is the weight that earlier probes keep with each new one. The loss is that of about the last hundred.
	fading = 0.99
)

// link is what the Watcher knows about a link.
type link struct {
	overlay.UsedLink
	// unused is the number of turns since the overlay last listed it.
	unused int

	state report.LinkState
	fault doctor.LinkFault
	// failures counts the last examinations that have found a fault, and unwitnessed those without the peer's reply.
	failures, unwitnessed int
	examined              time.Time

	roundTrip  time.Duration
	sent, lost float64
}

// troubled reports whether the link is broken, or has failed its last examination.
func (l *link) troubled() bool { return l.state == report.LinkBroken || l.failures > 0 }

// noteProbes updates the figures, unless the peer has not responded at all.
func (l *link) noteProbes(r overlay.ProbeResult) {
	if r.RoundTrip == 0 {
		return
	}
	l.roundTrip = r.RoundTrip
	probes := lossOf(r)
	for range probes.Sent {
		l.sent, l.lost = l.sent*fading, l.lost*fading
	}
	l.sent += float64(probes.Sent)
	l.lost += float64(probes.Sent - probes.Answered)
}

func (l *link) noteExamination(e examination) {
	l.examined = time.Now()
	l.noteProbes(e.result)
	switch {
	case e.err != nil && l.state == report.LinkBroken && l.unwitnessed+1 < inARow:
		l.unwitnessed++
	case e.err != nil:
		l.forget()
	case e.fault.Kind != "":
		l.fails(e.fault)
	case l.state != report.LinkBroken || isClean(e.result):
		l.works()
	}
}

func (l *link) fails(f doctor.LinkFault) {
	l.failures, l.unwitnessed = l.failures+1, 0
	// Each change of a fault is a write on the managers, so its figures stay.
	if l.state == report.LinkBroken && f.Kind != l.fault.Kind || l.state != report.LinkBroken && l.failures >= inARow {
		l.state, l.fault = report.LinkBroken, f
	}
}

func (l *link) works() {
	if l.state == report.LinkBroken {
		l.sent, l.lost = 0, 0
	}
	l.state, l.fault, l.failures, l.unwitnessed = report.LinkOK, doctor.LinkFault{}, 0, 0
}

// forget makes the link one that is not measured.
func (l *link) forget() {
	*l = link{UsedLink: l.UsedLink, unused: l.unused, state: report.LinkUnmeasured, examined: l.examined}
}

// describe adds the state and the figures to p.
func (l *link) describe(p *report.Peer, names names) {
	p.State = l.state
	if l.state == report.LinkUnmeasured {
		return
	}
	p.RoundTrip, p.Loss, p.MTU = l.roundTrip, l.lost/cmp.Or(l.sent, 1), l.MTU
	if l.state == report.LinkOK {
		return
	}
	found := names.explain(l.fault, l.ID)
	p.Fault, p.Advice = found.Says, found.Advice
	switch {
	case l.fault.Kind == doctor.FaultMTU:
		p.MTU = l.fault.Usable
	case isSilence(l.fault):
		p.RoundTrip, p.Loss, p.MTU = 0, 1, 0
	}
}
