package preview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func specWith(version string) (s swarm.ServiceSpec) {
	password := "sesame" + version
	s.Name, s.Labels = "web", map[string]string{"mesh.http.users": password}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Image: "token:" + version, Args: []string{"--password", password},
		Env:     []string{"DB_PASSWORD=" + password, "URL=db://ann:" + password + "@db", "COPY=sesame-stored", "LEVEL=" + version, "UNSET"},
		Secrets: []*swarm.SecretReference{{SecretName: "api_key"}},
		Mounts:  []mount.Mount{{VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"o": "pass=" + password}}}}},
	}
	return s
}

func TestSettingsAndHistoryHidePasswords(t *testing.T) {
	_, c := membertest.New(t)
	secret := &store.Secret{}
	secret.ID, secret.Spec.Name, secret.Spec.Data = "s", "api_key", []byte("sesame-stored")
	storetest.Create(t, c.Store(), c, secret, &store.Revision{Digest: "1", Spec: specWith("1")}, &store.Revision{Digest: "2", Spec: specWith("2")})
	check := func(value any, wanted ...string) {
		got := fmt.Sprint(value)
		for _, want := range wanted {
			if !strings.Contains(got, want) || strings.Contains(got, "sesame") {
				t.Errorf("want %q and no password in %s", want, got)
			}
		}
	}
	c.Store().View(func(v *store.View) {
		settings := Settings(v, swarm.Service{Spec: specWith("2"), PreviousSpec: new(specWith("1"))})
		check(settings["Spec"], "token:2", "api_key", "DB_PASSWORD=(hidden) ", "LEVEL=(hidden) UNSET")
		check(settings["PreviousSpec"], "DB_PASSWORD="+hiddenEarlier, "COPY=(hidden) ")
		from := &store.Deploy{Services: map[string]string{"web": "1", "old": "1"}, Files: map[string]uint64{"s": 1}}
		to := &store.Deploy{Services: map[string]string{"web": "2", "new": "2"}, Files: map[string]uint64{"s": 2}}
		check(Between(v, from, to), "update secret api_key", "create service new", "remove service old",
			"{Env.LEVEL (hidden) (hidden)}", "{Env.DB_PASSWORD (hidden) (hidden)}")
		if p := Between(v, to, to); p.Changes() {
			t.Errorf("a deploy differs from itself: %v", p)
		}
	})
}
