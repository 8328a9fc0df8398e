package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Transient is how long a finding must last if a deploy, a drain or a restart of meshd also causes it for a moment.
const Transient = 30 * time.Second

// Reads makes the check run again when an object of these kinds changes.
func (c *Case) Reads(kinds ...store.Kind) {
	for _, k := range kinds {
		c.inputs = append(c.inputs, input{kind: k})
	}
}

// ReadsTasks makes the check run again when a task of the service changes.
func (c *Case) ReadsTasks(s *store.Service) {
	c.inputs = append(c.inputs, input{store.KindTask, s.ID})
}

// Warn adds a warning, which the caller may still change. Its Item is the reason.
func (c *Case) Warn(of store.Subject, topic, reason, cause, advice string) *Finding {
	f := &Finding{Item: reason, Problem: store.Problem{
		Subject: of, Check: topic, Reason: reason, Severity: store.SeverityWarning, Cause: cause, Advice: advice,
	}}
	c.Found = append(c.Found, f)
	return f
}

// Note is like Warn, for what is only advice.
func (c *Case) Note(of store.Subject, topic, reason, cause, advice string) *Finding {
	f := c.Warn(of, topic, reason, cause, advice)
	f.Severity = store.SeverityNote
	return f
}

// Key returns the ID that the finding gets as a problem.
func (f *Finding) Key() string { return ID(f.Subject.Kind, f.Subject.ID, f.Check, f.Item) }

// finish reports the findings. Of those with the same ID, the most urgent one also tells the causes of the next few.
func (c *Case) finish() {
	const named = 3
	slices.SortStableFunc(c.Found, func(a, b *Finding) int {
		return cmp.Or(b.Severity.Rank()-a.Severity.Rank(), cmp.Compare(a.Cause, b.Cause))
	})
	causes := map[string][]string{}
	for _, f := range c.Found {
		causes[f.Key()] = append(causes[f.Key()], f.Cause)
	}
	for _, f := range c.Found {
		if all := slices.Compact(causes[f.Key()]); all != nil {
			delete(causes, f.Key())
			f.Cause = phrase.Some(all, named)
			c.Report(*f)
		}
	}
	c.Found = nil
}

// SanitizeAdvice replaces the advice that contains a name with shell syntax. Nodes choose their own names and those of their volumes.
func (c *Case) SanitizeAdvice() {
	if len(c.Found) == 0 {
		return
	}
	names := []string{"`"}
	for _, n := range c.Nodes() {
		names = append(names, n.Hostname())
	}
	for _, v := range c.Volumes() {
		names = append(names, v.Name, v.Hostname)
	}
	for _, r := range c.Repositories() {
		names = append(names, r.Volume)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || PlainName.MatchString(name) })
	for _, f := range c.Found {
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(f.Advice, name) }) {
			f.Advice = "a node or a volume has a name that is not safe in a command: see `meshctl node ls` and `meshctl volume ls --all-nodes`"
		}
	}
}

// ExpiryLayout is the format of times in findings.
const ExpiryLayout = "2006-01-02 at 15:04 UTC"

// Case is one run of a check.
type Case struct {
	*store.View
	Now      time.Time
	Findings []Finding
	// Again is when the result may change by itself, or zero.
	Again time.Time

	// Found has the findings of Warn and Note, which the check may still change.
	Found []*Finding

	inputs []input
}

// Report adds a finding.
func (c *Case) Report(f Finding) {
	f.ID = cmp.Or(f.ID, ID(f.Subject.Kind, f.Subject.ID, f.Check, f.Item))
	c.Findings = append(c.Findings, f)
}

// Passed reports whether a time has come. If not, the case runs again then.
func (c *Case) Passed(at time.Time) bool {
	if c.Now.Before(at) {
		c.Again = control.Earlier(c.Again, at)
		return false
	}
	return true
}
