package doctor

import (
	"strings"
	"testing"
)

func TestLevel(t *testing.T) {
	for _, c := range []struct {
		level  ClusterLevel
		want   Level
		advice string
	}{
		{ClusterLevel{Level: 2, Supported: 2}, OK, ""},
		{ClusterLevel{Level: 1, Supported: 2, HeldBy: HeldByAdministrator, Obstacle: "release"}, OK, "--release"},
		{ClusterLevel{Level: 1, Supported: 2, HeldBy: HeldByUpgrade, Obstacle: "release"}, Problem, "meshctl node upgrade"},
		{ClusterLevel{Level: 1, Supported: 2, Obstacle: "upgrade meshd on node2"}, Problem, "node2"},
	} {
		if f := c.level.Finding(); f.Level != c.want || !strings.Contains(f.Advice, c.advice) || (f.Advice == "") != (c.advice == "") {
			t.Errorf("%+v: got %+v, want %s with the advice %q", c.level, f, c.want, c.advice)
		}
	}
}
