package store

import (
	"maps"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func FuzzPins(f *testing.F) {
	for _, seed := range []string{"", "first", "s=1,c=2", "s=-1,x=3,,c=99999999999999999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		plain := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: "s"}}, Configs: []*swarm.ConfigReference{{ConfigID: "c"}},
		}}
		pins := PinsOf(WithPins(plain, text))
		if again := PinsOf(WithPins(plain, pins.String())); len(pins) != 2 || !maps.Equal(pins, again) {
			t.Errorf("got %v and then %v, want the same two versions", pins, again)
		}
		if plain.ContainerSpec.Labels != nil {
			t.Error("WithPins modified its argument")
		}
	})
}
