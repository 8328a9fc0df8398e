package store

import (
	"maps"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func FuzzFileVersions(f *testing.F) {
	for _, seed := range []string{"", "first", "s=1,c=2", "s=-1,x=3,,c=99999999999999999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		plain := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: "s"}}, Configs: []*swarm.ConfigReference{{ConfigID: "c"}},
		}}
		files := FileVersionsOf(WithFileVersions(plain, text))
		if again := FileVersionsOf(WithFileVersions(plain, files.String())); len(files) != 2 || !maps.Equal(files, again) {
			t.Errorf("got %v and then %v, want the same two versions", files, again)
		}
		if plain.ContainerSpec.Labels != nil {
			t.Error("WithFileVersions modified its argument")
		}
	})
}
