package linkwatch

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/overlay"
)

const (
	// visitProbes is the number of small probes in a visit, and visitTime how long it waits for responses.
	visitProbes, visitTime = 3, 2 * time.Second
	// An examination has 60 probes in three seconds. Their responses may be late by lateTime.
	examinationRounds, smallPerRound, lateTime = 15, 2, time.Second
	examinationTime                            = 3*time.Second + lateTime
	// heavyLoss is the percentage of lost probes that is a fault. With 1 % of loss in each direction, one examination in 750 sees as much.
	heavyLoss = 10
	// cleanLoss is the percentage up to which a broken link works again.
	cleanLoss = 3
)

func (w *Watcher) visit(ctx context.Context, links []overlay.UsedLink) (map[overlay.Link]overlay.ProbeResult, error) {
	if len(links) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, visitTime)
	defer cancel()
	plan := overlay.ProbePlan{Rounds: 1, Small: visitProbes}
	for _, l := range links {
		plan.Links = append(plan.Links, l.Link)
	}
	return w.cfg.Overlay.Probe(ctx, plan)
}

// probeClosely sends the probes of an examination, and notes what arrives until they are complete or ctx ends.
func (w *Watcher) probeClosely(ctx context.Context, l overlay.Link) (overlay.ProbeResult, error) {
	plan := overlay.ProbePlan{Links: []overlay.Link{l}, Rounds: examinationRounds, Small: smallPerRound, Trace: !l.Encrypted}
	results, err := w.cfg.Overlay.Probe(ctx, plan)
	return results[l], err
}

// examination is the outcome of probing a link from both ends.
type examination struct {
	result overlay.ProbeResult
	fault  doctor.LinkFault
	// err says why the link could not be judged.
	err error
}

func (w *Watcher) examine(ctx context.Context, l overlay.UsedLink) (e examination) {
	probing, stop := context.WithCancel(ctx)
	defer stop()
	var probeErr error
	probed, end := make(chan struct{}), time.Now().Add(examinationTime)
	go func() {
		defer close(probed)
		e.result, probeErr = w.probeClosely(probing, l.Link)
	}()
	there, askErr := w.cfg.Ask(ctx, questionAbout(l))
	if askErr != nil {
		stop()
	}
	// However slow the peer was, it has responded to the probes by now. The responses may still wait in this node's socket.
	defer time.AfterFunc(max(time.Until(end), lateTime), stop).Stop()
	<-probed
	switch {
	case probeErr != nil || ctx.Err() != nil:
		e.result, e.err = overlay.ProbeResult{}, cmp.Or(probeErr, ctx.Err())
	case askErr != nil:
		e.result, e.err = overlay.ProbeResult{}, askErr
	default:
		e.fault = w.judge(ctx, l, e.result, there)
	}
	return e
}

// judge finds the fault of a link from the result of this node's probes, and from what has arrived at the peer.
func (w *Watcher) judge(ctx context.Context, l overlay.UsedLink, here overlay.ProbeResult, there overlay.Arrival) (f doctor.LinkFault) {
	incoming, outgoing := doctor.ArrivalFault(here.Arrived, l.Peer), doctor.ArrivalFault(there, w.ownAddr())
	outgoing.Outgoing = true
	loss := lossPercent(here)
	switch {
	case here.Complete:
		return f
	case isSilence(incoming):
		f = incoming
	case isSilence(outgoing) && here.RoundTrip == 0:
		f = outgoing
	case loss >= heavyLoss: // it can look like any of the other faults
		f = doctor.LinkFault{Kind: doctor.FaultLoss, Percent: loss}
	case incoming.Kind != "" && (incoming.Kind == doctor.FaultOffload || here.Full.Answered == 0):
		f = incoming
	case outgoing.Kind == doctor.FaultOffload && here.TCP.Answered == 0, outgoing.Kind == doctor.FaultMTU && here.Full.Answered == 0:
		f = outgoing
	default:
		return f
	}
	f.Encrypted, f.Port = l.Encrypted, l.Port
	if f.Kind == doctor.FaultMTU {
		f.Usable, _ = w.cfg.Overlay.UsableMTU(ctx, l.Link) // the fault is clear without it
	}
	return f
}

// isSilence reports whether a fault lets no packet pass.
func isSilence(f doctor.LinkFault) bool {
	return f.Kind == doctor.FaultSilent || f.Kind == doctor.FaultFiltered || f.Kind == doctor.FaultSource
}

// lossOf counts the small probes, and those of the other kinds that pass at all.
func lossOf(r overlay.ProbeResult) overlay.ProbeTally {
	total := r.Small
	for _, t := range []overlay.ProbeTally{r.Full, r.TCP} {
		if t.Answered > 0 {
			total.Sent, total.Answered = total.Sent+t.Sent, total.Answered+t.Answered
		}
	}
	return total
}

func lossPercent(r overlay.ProbeResult) int {
	probes := lossOf(r)
	return 100 * (probes.Sent - probes.Answered) / max(probes.Sent, 1)
}

func isClean(r overlay.ProbeResult) bool { return lossPercent(r) <= cleanLoss }

// Check probes some links at once, and returns a finding for each fault. It changes no state.
func (w *Watcher) Check(ctx context.Context) []doctor.Finding {
	const check, maxLinks = "paths", 20
	absent := w.absentNodes()
	links := slices.DeleteFunc(slices.Clone(w.cfg.Overlay.Links()), func(l overlay.UsedLink) bool { return absent[l.ID] })
	_, nodes := w.cfg.Cluster()
	if len(links) == 0 && len(nodes) > 1 {
		return []doctor.Finding{{Check: check, Level: doctor.Skipped, Says: "not measured: no other node responds, or this one has no path yet"}}
	}
	rand.Shuffle(len(links), func(i, j int) { links[i], links[j] = links[j], links[i] })
	links = links[:min(len(links), maxLinks)]
	results, err := w.visit(ctx, links)
	if err != nil {
		return []doctor.Finding{{Check: check, Level: doctor.Skipped, Says: err.Error()}}
	}
	examined := make([]examination, len(links))
	var examinations sync.WaitGroup
	for i, l := range links {
		if !results[l.Link].Complete {
			examinations.Go(func() { examined[i] = w.examine(ctx, l) })
		}
	}
	examinations.Wait()
	var found []doctor.Finding
	var working, unmeasured []string
	names := w.names()
	for i, e := range examined {
		name := fmt.Sprintf("%s (%s)", names.of(links[i].ID), pathOf(links[i]))
		switch {
		case e.err != nil:
			unmeasured = append(unmeasured, name)
		case e.fault.Kind != "":
			found = append(found, names.explain(e.fault, links[i].ID))
		default:
			working = append(working, name)
		}
	}
	if len(working) > 0 {
		found = append(found, doctor.Finding{Check: check, Level: doctor.OK, Says: "packets pass to and from " + some(working)})
	}
	if len(unmeasured) > 0 {
		found = append(found, doctor.Finding{
			Check: check, Level: doctor.Skipped, Says: "not measured: " + some(unmeasured),
			Advice: "their meshd is stopped, or no manager could ask it",
		})
	}
	return found
}

func some(names []string) string { return phrase.Some(slices.Sorted(slices.Values(names)), 5) }
