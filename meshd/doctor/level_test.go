package doctor

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/report"
)

func TestLevel(t *testing.T) {
	for _, c := range []struct {
		level  report.ClusterLevel
		want   Level
		advice string
	}{
		{report.ClusterLevel{Level: 2, Supported: 2}, OK, ""},
		{report.ClusterLevel{Level: 1, Supported: 2, HeldBy: report.HeldByAdministrator, Obstacle: "release"}, OK, "--release"},
		{report.ClusterLevel{Level: 1, Supported: 2, HeldBy: report.HeldByUpgrade, Obstacle: "release"}, Problem, "meshctl node upgrade"},
		{report.ClusterLevel{Level: 1, Supported: 2, Obstacle: "upgrade meshd on node2"}, Problem, "node2"},
	} {
		if f := ClusterLevel(c.level); f.Level != c.want || !strings.Contains(f.Advice, c.advice) || (f.Advice == "") != (c.advice == "") {
			t.Errorf("%+v: got %+v, want %s with the advice %q", c.level, f, c.want, c.advice)
		}
	}
}
