package pinning_test

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/store"
)

// What registries say.
const (
	found   = ""
	missing = "manifest unknown"
	denied  = "denied: requested access to the resource is denied"
	down    = "connection refused"
)

func digest(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }

// image describes an image of the engine. more may override fields.
func image(letter, more string) string {
	return fmt.Sprintf(`{"Id":%q,"Os":"linux","Architecture":"amd64","Created":"2020-01-01T00:00:00Z","RootFS":{"Layers":[%q]}%s}`, digest(letter), letter, more)
}

type rig struct{ *apitest.Rig }

func newRig(t *testing.T, registry string) rig {
	r := rig{apitest.New(t)}
	r.Change(func(tx *store.Tx) error {
		for _, n := range tx.Nodes() {
			next := *n
			next.Description.Platform = swarm.Platform{OS: "linux", Architecture: "x86_64"}
			tx.Update(&next)
		}
		return nil
	})
	r.answer(registry)
	return r
}

// answer sets the registry's error. Without one, all tags have the digest f.
func (r rig) answer(failure string) {
	r.Engine.Registry = func(w http.ResponseWriter) {
		if failure != found {
			wire.Reply(w, 500, map[string]string{"message": failure})
			return
		}
		wire.Reply(w, 200, map[string]any{"Descriptor": map[string]string{"digest": digest("f")}})
	}
}

// resolve adds the digest to a name, as clients do.
func (r rig) resolve(name string) string {
	if got := r.Do("GET", "/distribution/"+name+"/json", nil); got.Status == 200 {
		return name + "@" + apitest.Decode[struct{ Descriptor struct{ Digest string } }](got).Descriptor.Digest
	}
	return name
}

func (r rig) create(image string) apitest.Response {
	return r.Do("POST", "/services/create", fmt.Sprintf(`{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":%q}}}`, store.NewID(), image))
}

func (r rig) stored() (n int) {
	r.Control.Store().View(func(v *store.View) { n = len(v.Images()) })
	return n
}

func TestWhichImage(t *testing.T) {
	built, pulled := image("a", ""), image("a", `,"RepoDigests":["app@`+digest("e")+`"]`)
	const ofContainerd = `,"RepoDigests":["%s@%s"],"Identity":{"Pull":[%s]}`
	elsewhere := func(year int) func(rig) {
		return func(r rig) {
			r.Create(&store.Image{
				Repository: "app", Digest: digest("b"), Built: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC),
				Tags: map[string]store.ImagePin{"1": {At: time.Now(), NodeID: "another"}},
			})
		}
	}
	earlier := func(own string) func(rig) {
		return func(r rig) {
			r.Engine.Built = map[string]string{"app:1": own}
			r.create(r.resolve("app:1")).Want(201, "local image")
		}
	}
	equal := earlier(image("b", `,"RootFS":{"Layers":["a"]}`))
	other := earlier(image("b", `,"RootFS":{"Layers":["a"]},"Config":{"User":"x"}`))
	kept := func(r rig) { r.Engine.Images = map[string]bool{"app:mesh-" + strings.Repeat("b", 64): true} }
	running := func(r rig) { r.create("app:1@"+digest("e")).Want(201, "") }
	unpinned := func(r rig) {
		id := apitest.Decode[swarm.ServiceCreateResponse](r.create("app:1")).ID
		r.Create(&store.Task{Task: swarm.Task{ID: "t", ServiceID: id, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}})
	}
	newEngine := func(r rig) { r.Engine.Version = wire.V(1, 53) }
	for title, tt := range map[string]struct {
		name, registry, own string
		before              func(rig)
		want, says          string
	}{
		"in no registry":         {registry: denied, own: built, want: "a", says: "uses the local image app:1 (sha256:aaaaaaaaaaaa) from"},
		"no internet":            {registry: down, own: built, want: "a", says: down},
		"nowhere":                {registry: denied, says: "the lookup failed"},
		"in both":                {own: built, want: "f", says: "uses the registry's image"},
		"pushed and in registry": {before: elsewhere(2020), want: "f", says: "uses the registry's image"},
		"old copy":               {own: pulled, want: "f"},
		"old copy, outage":       {registry: down, own: pulled, says: "may have a newer"},
		"old copy, no login":     {registry: denied, own: pulled, says: "may have a newer"},
		"tag was deleted":        {registry: missing, own: pulled, before: running, want: "a", says: "does not have it"},
		"runs from registry":     {registry: down, own: built, before: running, says: "may have a newer"},
		"pushed before that":     {registry: down, before: func(r rig) { elsewhere(2020)(r); running(r) }, says: "may have a newer"},
		"pushed after that":      {registry: down, before: func(r rig) { running(r); elsewhere(2020)(r) }, want: "b", says: "uses the local image"},
		"runs without digest":    {registry: down, own: built, before: unpinned, says: "may have a newer"},
		"unknown origin":         {name: "r.test/app:1", registry: down, own: image("a", fmt.Sprintf(ofContainerd, "r.test/app", digest("a"), "")), says: "may have a newer"},
		"known pull":             {registry: down, own: image("a", fmt.Sprintf(ofContainerd, "app", digest("a"), `{"Repository":"docker.io/library/app"}`)), before: newEngine, says: "may have a newer"},
		"base of another build":  {registry: denied, own: image("a", fmt.Sprintf(ofContainerd, "app", digest("a"), `{"Repository":"docker.io/library/app"}],"Build":[{}`)), before: newEngine, want: "a", says: "uses the local image"},
		"on another manager":     {registry: denied, before: elsewhere(2020), want: "b", says: "uses the local image"},
		"newer there":            {registry: denied, own: built, before: elsewhere(2021), want: "b", says: "is not newer"},
		"newer here":             {registry: denied, own: built, before: elsewhere(2019), want: "a", says: "uses the local image"},
		"back to a cached build": {registry: denied, own: built, before: earlier(image("b", `,"Created":"2021-01-01T00:00:00Z"`)), want: "a", says: "local"},
		"equal rebuild":          {registry: denied, own: built, before: func(r rig) { equal(r); kept(r) }, want: "b", says: "local"},
		"rebuild after a prune":  {registry: denied, own: built, before: equal, want: "a", says: "local"},
		"other configuration":    {registry: denied, own: built, before: func(r rig) { other(r); kept(r) }, want: "a", says: "local"},
	} {
		t.Run(title, func(t *testing.T) {
			r, name := newRig(t, tt.registry), cmp.Or(tt.name, "app:1")
			if tt.before != nil {
				tt.before(r)
			}
			r.Engine.Built = map[string]string{name: tt.own}
			got, want := r.resolve(name), name
			if tt.want != "" {
				want += "@" + digest(tt.want)
			}
			if got != want {
				t.Errorf("the image is %s, want %s", got, want)
			}
			if w := apitest.Decode[swarm.ServiceCreateResponse](r.create(got).Want(201, tt.says)).Warnings; tt.says == "" && len(w) > 0 {
				t.Errorf("warnings %q, want none", w)
			}
		})
	}
}

func TestStoredUntilPublished(t *testing.T) {
	r := newRig(t, missing)
	r.Engine.Built = map[string]string{"app:1": image("f", "")}
	ref := r.resolve("app:1")
	if r.stored() != 0 {
		t.Error("a lookup has stored the image")
	}
	id := apitest.Decode[swarm.ServiceCreateResponse](r.create(ref)).ID
	r.Do("GET", "/services/"+id, nil).Want(200, `"LocalImage":{"KeptOn":["node1"]}`)
	r.Do("GET", "/distribution/"+ref+"/json", nil).Want(200, "amd64")
	r.answer(found)
	r.create(r.resolve("app:1")).Want(201, "")
	if r.stored() != 0 {
		t.Error("the image is still stored, although the registry has it")
	}
}

func TestWrongArchitecture(t *testing.T) {
	r := newRig(t, denied)
	r.Engine.Built = map[string]string{"app:1": image("a", `,"Architecture":"arm64"`)}
	r.create(r.resolve("app:1")).Want(400, "image app:1 is built for linux/arm64, but the nodes are linux/x86_64")
	if r.stored() != 0 {
		t.Error("the refused image is stored")
	}
}

func TestOfflineLookupIsMentionedOnlyIfItMatters(t *testing.T) {
	const offline = "dial tcp: no such host"
	for title, tt := range map[string]struct {
		name, digests string
		mentioned     bool
	}{
		"built":          {"app:1", "", false},
		"own registry":   {"r.test/app:1", "", true},
		"pulled":         {"app:1", `"app@` + digest("e") + `"`, true},
		"unknown origin": {"app:1", `"app@` + digest("a") + `"`, true},
	} {
		r := newRig(t, offline)
		r.Engine.Built = map[string]string{tt.name: image("a", `,"RepoDigests":[`+tt.digests+`]`)}
		notes := apitest.Decode[swarm.ServiceCreateResponse](r.create(r.resolve(tt.name)).Want(201, "local image")).Warnings
		if got := strings.Contains(fmt.Sprint(notes), offline); got != tt.mentioned {
			t.Errorf("%s: the notes %q mention the lookup: %t, want %t", title, notes, got, tt.mentioned)
		}
	}
}

// A panel never asks for a digest, and sends back what it has inspected.
func TestClientWithoutLookups(t *testing.T) {
	r := newRig(t, missing)
	r.Engine.Built = map[string]string{"app:1": image("a", "")}
	var creating sync.WaitGroup
	for i := range 8 {
		creating.Go(func() {
			spec := fmt.Sprintf(`{"Name":"s%d","TaskTemplate":{"ContainerSpec":{"Image":"app:1"}}}`, i)
			if got := r.Do("POST", "/services/create", spec, "User-Agent", "panel"); got.Status != 201 {
				t.Errorf("service %d: status %d", i, got.Status)
			}
		})
	}
	creating.Wait()
	r.Engine.Built = map[string]string{"app:1": image("b", "")}
	for _, step := range []struct {
		change    func(*swarm.ServiceSpec)
		want      string
		platforms int
	}{
		{func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"a": "b"} }, "app:1@" + digest("a"), 2}, // with the mark
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }, "app:1@" + digest("b"), 2},
		{func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "other:1" }, "other:1", 0},
	} {
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/s0", nil))
		step.change(&s.Spec)
		r.Do("POST", fmt.Sprint("/services/s0/update?version=", s.Version.Index), s.Spec, "User-Agent", "panel").Want(200, "")
		got := apitest.Decode[swarm.Service](r.Do("GET", "/services/s0", nil)).Spec.TaskTemplate
		if got.Placement != nil {
			t.Errorf("the client reads the placement %+v, which it has not sent", got.Placement)
		}
		platforms := deploy.AddedPlatforms(r.Control.Service("s0").Spec.TaskTemplate)
		if got.ContainerSpec.Image != step.want || len(platforms) != step.platforms {
			t.Errorf("got %s for %v, want %s", got.ContainerSpec.Image, platforms, step.want)
		}
	}
}

func TestPlatformsReadBackAsSent(t *testing.T) {
	for _, platforms := range [][]swarm.Platform{
		{{OS: "linux", Architecture: "x86_64"}}, // the kernel's name for the image's architecture
		{{OS: "linux", Architecture: "amd64"}},
		{{OS: "linux"}, {OS: "linux", Architecture: "arm64"}},
	} {
		r := newRig(t, missing)
		r.Engine.Built = map[string]string{"app:1": image("a", "")}
		spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}, TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "app:1"}, Placement: &swarm.Placement{Platforms: platforms},
		}}
		r.Do("POST", "/services/create", spec, "User-Agent", "panel").Want(201, "local image")
		check := func(after string) swarm.Service {
			s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
			if got := s.Spec.TaskTemplate.Placement; got == nil || !slices.Equal(got.Platforms, platforms) {
				t.Errorf("after %s: got the placement %+v, want the platforms %v", after, got, platforms)
			}
			return s
		}
		s := check("the creation")
		spec.TaskTemplate.ContainerSpec.Image = "other:1"
		r.Do("POST", fmt.Sprint("/services/web/update?version=", s.Version.Index), spec, "User-Agent", "panel").Want(200, "")
		check("a change of the image")
	}
}
