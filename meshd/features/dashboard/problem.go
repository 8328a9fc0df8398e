package dashboard

import (
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// readProblems adds the list of problems to out, and nil for what has left it. It returns the keys of the objects whose health may change.
func (f *feed) readProblems(out map[string]any) (affected []string) {
	var list report.Problems
	f.from.Store().View(func(v *store.View) { list = problems.Show(v, f.reader.Leader != "", f.from.Trouble(), "") })
	before, now := f.reader.Problems, problemsByKey(list)
	for k := range before {
		out[k] = nil
	}
	for k, p := range now {
		out[k] = p
	}
	for k := range out {
		if about, ok := strings.CutPrefix(k, key(kindProblem, "")); ok && before[k].Level != now[k].Level {
			affected = append(affected, about)
		}
	}
	f.reader.Problems = now
	return affected
}

// problemsByKey returns the objects of kindFinding and kindProblem.
func problemsByKey(list report.Problems) map[string]Problem {
	const maxAlso = 10
	out := map[string]Problem{}
	affect := func(p Problem) {
		k := key(kindProblem, p.About)
		if other, has := out[k]; has {
			also := other.Also
			if other.Level == LevelError || p.Level != LevelError {
				p, other = other, p
			}
			if p.Also = also; len(also) < maxAlso {
				p.Also = append(p.Also, other.Message+" "+other.Advice)
			}
		}
		out[k] = p
	}
	for _, in := range list {
		p := Problem{
			ID: in.ID, About: keyOf(in.Subject), Name: in.Subject.Name, Stack: in.Subject.Stack, Level: levels[in.Severity], Check: in.Check, Reason: in.Reason,
			Message: statement(in.Cause, in.Subject), Advice: sentence(in.Advice), Output: in.Output, Task: in.Task, Logs: in.Logs, Since: in.Since, Silenced: in.SilencedUntil,
		}
		if p.Level != LevelNote {
			affect(p)
		}
		for _, e := range in.Effects {
			effect := Problem{About: keyOf(e.Subject), Stack: e.Subject.Stack, Level: levels[e.Severity], Message: statement(e.Says, e.Subject)}
			p.Effects = append(p.Effects, effect)
			effect.Message, effect.Advice = p.Message+" "+effect.Message, p.Advice
			affect(effect)
		}
		out[key(kindFinding, p.ID)] = p
	}
	return out
}

var levels = map[string]Level{string(store.SeverityError): LevelError, string(store.SeverityWarning): LevelWarning, string(store.SeverityNote): LevelNote}

// keyOf returns the key of a subject, or that of the cluster if the feed has no such objects.
func keyOf(s report.Subject) string {
	if slices.Contains([]string{kindNode, kindService, kindNetwork, kindAddress, kindSecret, kindConfig}, s.Kind) {
		return key(s.Kind, s.ID)
	}
	return kindCluster
}

// statement returns a cause as a sentence. Names keep their spelling, and what it quotes from nodes must not render as a command.
func statement(text string, about report.Subject) string {
	text = strings.ReplaceAll(text, "`", "'")
	if about.Name != "" && strings.HasPrefix(text, about.Name) {
		return strings.TrimSuffix(text, ".") + "."
	}
	return sentence(text)
}

// sentence capitalizes text and ends it with a full stop.
func sentence(text string) string {
	letters := []rune(strings.TrimSuffix(strings.TrimSpace(text), "."))
	if len(letters) == 0 {
		return ""
	}
	return strings.ToUpper(string(letters[0])) + string(letters[1:]) + "."
}
