package dashboard

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestProblemsOfVolumesComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t, 1, 1, 1)
		var service *store.Service
		s.store.View(func(v *store.View) { service = v.Services()[0] })
		op := &store.VolumeOp{ID: "op", Action: store.MoveVolumes, Volumes: []string{"data"}, Service: service.Spec.Name, Phase: store.OpHolding, Since: time.Now()}
		s.set(op)
		c := follow(t, &Live{}, s, Topic{})
		defer c.Close()
		expect := func(after time.Duration, want bool) {
			t.Helper()
			time.Sleep(after)
			c.catchUp()
			if got := string(c.objects[key(kindProblem, key(kindService, service.ID))]); strings.Contains(got, "move of volume data") != want {
				t.Errorf("got the problem %q; want the move in it: %t", got, want)
			}
		}
		expect(time.Minute, false)
		expect(5*time.Minute, true)
		s.store.View(func(v *store.View) { op = v.VolumeOp("op") })
		s.remove(op)
		expect(time.Minute, false)
	})
}
