package elastic

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

func FuzzScale(f *testing.F) {
	for _, scale := range []string{"1..10", "0..1", "0..0", "3..2", "-1..2", "1...3"} {
		for _, target := range []string{"", "requests:20", "cpu:NaN", "connections:Inf", "cpu:0"} {
			f.Add(scale, target)
		}
	}
	f.Fuzz(func(t *testing.T, scale, target string) {
		var spec swarm.ServiceSpec
		spec.Labels = map[string]string{label.Scale: scale, label.ScaleTarget: target, label.Idle: "1m"}
		s, err := ScaleOf(&spec)
		if usable := s.Min >= 1 && s.Max >= s.Min && s.Target > 0 && s.Target <= maxTarget; usable != (err == nil && scale != "") {
			t.Errorf("got %+v, %v", s, err)
		}
	})
}
