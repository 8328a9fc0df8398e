package pinning_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestMistypedMount(t *testing.T) {
	r, db := newRig(t, missing), image("a", `,"Config":{"Volumes":{"/data":{}}}`)
	r.Engine.Built = map[string]string{"db:1": db}
	for _, ref := range []string{"db:1", r.resolve("db:1")} {
		for target, want := range map[string]bool{"/dta": true, "/data": false} {
			got := apitest.Decode[struct{ Warnings []string }](r.Do("POST", "/services/create", fmt.Sprintf(
				`{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":%q,"Mounts":[{"Type":"volume","Source":"v","Target":%q}]}}}`, store.NewID(), ref, target)))
			if strings.Contains(fmt.Sprint(got), "VOLUME /data") != want {
				t.Errorf("%s at %s: got %v, want a warning: %v", ref, target, got, want)
			}
		}
	}
}
