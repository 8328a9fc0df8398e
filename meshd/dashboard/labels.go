package dashboard

import (
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/store"
)

// withLabels adds the mistakes in an object's labels to its problem, which may be nil. Another problem must not hide them, since a
// misspelled label can leave a port open.
func withLabels(p *Problem, o store.Object) *Problem {
	for _, m := range lint.Object(o) {
		p = withWarning(p, m.Says, m.Advice)
	}
	return p
}

// withWarning adds a warning to a problem, which may be nil.
func withWarning(p *Problem, says, advice string) *Problem {
	says, advice = sentence(says), sentence(advice)
	if p == nil {
		return &Problem{Level: LevelWarning, Message: says, Advice: advice}
	}
	more := *p // the feed keeps the problems of certificates
	more.Also = append(more.Also, says+" "+advice)
	return &more
}
