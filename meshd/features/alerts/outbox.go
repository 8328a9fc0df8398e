package alerts

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
)

// Defaults of a channel. They are those of Alertmanager.
const (
	DefaultWait     = 30 * time.Second
	DefaultInterval = 5 * time.Minute
	DefaultRepeat   = 4 * time.Hour
)

const (
	// A channel follows maxNotices problems, and keeps maxText bytes of each. One further notice counts the others.
	maxNotices, maxText = 200, 400
	// flapMemory is the number of intervals for which a problem that was too short for a message is remembered. Its spells add up.
	flapMemory = 12
)

// outbox decides about one channel at one moment. It changes nothing but its copy of the channel, and the time of the next round.
type outbox struct {
	*check.Case
	ch                     *store.Channel
	wait, interval, repeat time.Duration
	// settled is false while the list may be out of date.
	settled bool
	// open has the problems that concern the channel, by ID.
	open map[string]*store.Problem
	// hidden has the IDs of the effects of all problems.
	hidden map[string]bool
}

func newOutbox(c *check.Case, ch store.Channel, settled time.Time) *outbox {
	ch.Notices = slices.Clone(ch.Notices)
	return &outbox{
		Case: c, ch: &ch, settled: c.Passed(settled), open: map[string]*store.Problem{}, hidden: map[string]bool{},
		wait: cmp.Or(ch.Wait, DefaultWait), interval: cmp.Or(ch.Interval, DefaultInterval), repeat: cmp.Or(ch.Repeat, DefaultRepeat),
	}
}

// track brings the notices up to date with the list.
func (o *outbox) track() {
	more := store.Problem{
		ID: check.ID(store.KindChannel, o.ch.ID, "messages", "more"), Subject: check.OfCluster(), Check: "messages", Reason: catalog.TooMany,
		Since: o.Now, Advice: "see `meshctl problem ls`",
	}
	left := 0
	for _, p := range problems.Current(o.View) {
		for _, e := range p.Effects {
			o.hidden[e.ID] = true
		}
		if o.ch.Stack != "" {
			p = problems.ForStack(p, o.ch.Stack)
		}
		if p != nil && p.Severity != store.SeverityNote && p.Subject.ID != o.ch.ID && !o.admit(p, maxNotices) {
			left, more.Severity = left+1, cmp.Or(more.Severity, p.Severity)
		}
	}
	if left > 0 {
		more.Cause = "too much is wrong to name it all: " + phrase.Count(left, "further problem")
		o.admit(&more, len(o.ch.Notices)+1)
	}
	kept := o.ch.Notices[:0]
	for _, n := range o.ch.Notices {
		if isDeploy(n) || o.follow(&n) {
			kept = append(kept, n)
		}
	}
	o.ch.Notices = kept
}

// admit gives an open problem a notice if it needs one. It returns false if there is no room.
func (o *outbox) admit(p *store.Problem, limit int) bool {
	o.open[p.ID] = p
	if o.Silence(p.ID) != nil || slices.ContainsFunc(o.ch.Notices, func(n store.Notice) bool { return n.ID == p.ID }) {
		return true
	}
	if len(o.ch.Notices) >= limit {
		o.ch.Notices = slices.DeleteFunc(o.ch.Notices, func(n store.Notice) bool { return n.Closed && !n.Owed })
	}
	if len(o.ch.Notices) >= limit {
		return false
	}
	o.ch.Notices = append(o.ch.Notices, store.Notice{ID: p.ID, Since: p.Since, Changed: o.Now})
	return true
}

// follow updates the notice of a problem, and reports whether it is still needed.
func (o *outbox) follow(n *store.Notice) bool {
	p := o.open[n.ID]
	if !n.Owed && !n.Closed && o.settled && o.Passed(n.Changed.Add(o.wait-n.Lasted)) {
		n.Owed = true
	}
	if p != nil && (n.Closed || p.Severity != n.Severity) {
		describe(n, p)
	}
	switch lasts := p != nil || n.Owed && o.hidden[n.ID]; {
	case !lasts && !n.Closed:
		if o.settled {
			n.Lasted += o.Now.Sub(n.Changed)
		}
		n.Closed, n.Changed = true, o.Now
	case lasts && n.Closed:
		if n.Cleared { // the reader may believe that all is well
			n.Cleared, n.Told = false, ""
		}
		n.Closed, n.Changed = false, o.Now
	}
	if o.Silence(n.ID) != nil && n.Told == "" && o.ch.Attempts == 0 {
		return false
	}
	return n.Owed || !n.Closed || !o.Passed(n.Changed.Add(flapMemory*o.interval))
}

// describe keeps what messages need to know of a problem after it has closed.
func describe(n *store.Notice, p *store.Problem) {
	n.Subject, n.Check, n.Reason, n.Severity, n.Text = p.Subject, p.Check, p.Reason, p.Severity, shorten(problems.Summary(p))
}

// shorten limits a text, and makes it valid UTF-8 as the store requires.
func shorten(text string) string {
	if len(text) > maxText {
		text = text[:maxText] + "…"
	}
	return strings.ToValidUTF8(text, "")
}
