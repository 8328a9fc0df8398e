package engine_test

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
)

var (
	anonymousA = strings.Repeat("a", 64)
	anonymousB = strings.Repeat("b", 64)
)

// TestVolumePruneKeepsNamedVolumes checks which volumes a prune removes, with old and new engines and clients.
func TestVolumePruneKeepsNamedVolumes(t *testing.T) {
	const everything = ""
	filter := func(text string) string { return "?filters=" + url.QueryEscape(text) }
	for _, c := range []struct {
		engine wire.Version // 1.41 if zero
		path   string
		left   string
	}{
		{path: "/v1.52/volumes/prune", left: "data kept nfs"},
		{path: "/v1.42/volumes/prune" + filter(`{}`), left: "data kept nfs"},
		{path: "/volumes/prune", left: "data kept nfs"},
		{path: "/v1.41/volumes/prune", left: everything},
		{path: "/v1.52/volumes/prune" + filter(`{"all":{"true":true}}`), left: everything},
		{path: "/v1.52/volumes/prune" + filter(`{"all":["1"],"label":["keep"]}`), left: "A B data nfs"},
		{path: "/v1.52/volumes/prune" + filter(`{"all":["false"]}`), left: "data kept nfs"},
		{path: "/v1.52/volumes/prune" + filter(`{"label":["old"]}`), left: "B data kept nfs"},
		{path: "/v1.52/volumes/prune" + filter(`{"label":{"old":false}}`), left: "B data kept nfs"},
		{path: "/v1.52/volumes/prune" + filter(`{"label!":["old"]}`), left: "A data kept nfs"},
		{engine: wire.V(1, 51), path: "/v1.52/volumes/prune", left: "B data kept nfs"},
		{engine: wire.V(1, 51), path: "/volumes/prune", left: "B data kept nfs"},
		{engine: wire.V(1, 51), path: "/v1.41/volumes/prune", left: everything},
	} {
		r := apitest.New(t)
		r.Engine.Version = c.engine
		r.Engine.Volumes = map[string]map[string]string{
			"data": {}, "kept": {"keep": "1"}, "nfs": {"driver": "nfs"}, anonymousA: {"old": "1"}, anonymousB: {},
		}
		if c.engine != (wire.Version{}) {
			r.Engine.Volumes[anonymousA]["com.docker.volume.anonymous"] = ""
		}
		r.Do("POST", c.path, nil).Want(200, "SpaceReclaimed")
		left := strings.NewReplacer(anonymousA, "A", anonymousB, "B").Replace(strings.Join(slices.Sorted(maps.Keys(r.Engine.Volumes)), " "))
		if left != c.left {
			t.Errorf("engine %v, %s: %q left, want %q", c.engine, c.path, left, c.left)
		}
	}
}

func TestVolumePruneReport(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Volumes = map[string]map[string]string{anonymousA: {}, anonymousB: {"busy": "1"}}
	r.Engine.Disk = `{"Volumes":[{"Name":"` + anonymousA + `","UsageData":{"Size":12}},{"Name":"` + anonymousB + `","UsageData":{"Size":5}}]}`
	got := apitest.Decode[volume.PruneReport](r.Do("POST", "/v1.52/volumes/prune", nil).Want(200, ""))
	if !slices.Equal(got.VolumesDeleted, []string{anonymousA}) || got.SpaceReclaimed != 12 {
		t.Errorf("%+v", got)
	}
	for text, want := range map[string]string{
		`{"name":["x"]}`: "Invalid filter 'name'", `{"all":["maybe"]}`: "filter 'all'", `{"all":["1","0"]}`: "filter 'all'",
		`{`: "Invalid filter",
	} {
		r.Do("POST", "/v1.52/volumes/prune?filters="+url.QueryEscape(text), nil).Want(400, want)
	}
	form := url.Values{"filters": {`{"label":["none"]}`}}.Encode()
	r.Engine.Volumes = map[string]map[string]string{anonymousA: {}}
	r.Do("POST", "/v1.52/volumes/prune", form, "Content-Type", "application/x-www-form-urlencoded").Want(200, "")
	if len(r.Engine.Volumes) != 1 {
		t.Error("the filters in the form were ignored")
	}
}

// custodian protects an anonymous volume and the volume "data", or fails.
type custodian struct {
	err     error
	givenUp chan string
}

func (c custodian) ProtectedVolumes(_ context.Context, named bool) ([]string, error) {
	if !named {
		return []string{anonymousA}, nil
	}
	return []string{anonymousA, "data"}, c.err
}

func (custodian) DirectoryUser(context.Context, string) string { return "" }

func (c custodian) GiveUpVolume(_ context.Context, name string, remove func() bool) bool {
	if remove() {
		c.givenUp <- name
	}
	return false
}

func TestVolumePruneSparesTheDataOfServices(t *testing.T) {
	all := "/v1.52/volumes/prune?filters=" + url.QueryEscape(`{"all":["true"]}`)
	for _, c := range []struct {
		path   string
		err    error
		status int
		left   string
	}{
		{all, nil, 200, "data data.old"},
		{"/v1.41/volumes/prune", nil, 200, "data data.old"},
		{all, errors.New("no manager"), 503, "data data.old junk"},
		{"/v1.52/volumes/prune", errors.New("no manager"), 200, "data data.old junk"},
	} {
		for _, version := range []wire.Version{{}, wire.V(1, 51)} {
			r := apitest.New(t, func(cfg *api.Config) { cfg.Custodian = custodian{err: c.err} })
			r.Engine.Version = version
			r.Engine.Volumes = map[string]map[string]string{"data": {}, "data.old": {"mesh.former-volume": "data"}, "junk": {}, anonymousA: {"com.docker.volume.anonymous": ""}}
			r.Do("POST", c.path, nil).Want(c.status, "")
			if left := strings.Join(slices.Sorted(maps.Keys(r.Engine.Volumes)), " "); left != anonymousA+" "+c.left {
				t.Errorf("%s on %v: %q are left, want %q", c.path, version, left, c.left)
			}
		}
	}
}

func TestOnlyARemovedVolumeIsGivenUp(t *testing.T) {
	c := custodian{givenUp: make(chan string, 2)}
	r := apitest.New(t, func(cfg *api.Config) { cfg.Custodian = c })
	r.Engine.Volumes = map[string]map[string]string{"data": {}, "used": {"busy": "1"}}
	r.Do("DELETE", "/volumes/used", nil).Want(409, "in use")
	r.Do("DELETE", "/volumes/data", nil).Want(204, "")
	if len(c.givenUp) != 1 || <-c.givenUp != "data" {
		t.Error("want only the volume data to be given up")
	}
}
