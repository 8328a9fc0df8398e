package policies

import (
	"context"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/problems/judge"
	"github.com/meshd/meshd/meshd/report"
)

// Judges returns the judges that ask which rules and revocations are in force.
func Judges(c member.Control) []judge.Judge {
	return []judge.Judge{
		judge.Policy(c.Store(), func(ctx context.Context) (report.Policy, error) { return List(ctx, c, Query{IfUsed: true}) }),
		judge.Revocations(c.Store(), func(ctx context.Context) ([]report.LateNode, error) { return Revocations(ctx, c, nil) }),
	}
}
