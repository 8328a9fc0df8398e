package services_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/store"
)

// FuzzServiceSpec creates services with random specs. If the API accepts a spec, the service can be read
// and updated with the spec that was read. If it rejects the spec, the store does not change.
func FuzzServiceSpec(f *testing.F) {
	for _, seed := range []string{
		spectest.Web, "", "null", "{}", "[]", `{"Name":"a"}`, `{"Name":"a","TaskTemplate":{"ContainerSpec":null}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x","Mounts":[{"Type":"volume","Target":"/a","VolumeOptions":{"DriverConfig":null}}]}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x","Healthcheck":{"Test":["CMD"],"Interval":-1}}},"Mode":{"Replicated":{"Replicas":18446744073709551615}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x","Secrets":[null],"Configs":[{"ConfigID":"x"}]}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x"},"Networks":[{"Target":"ingress"}],"Placement":{"Preferences":[{}],"Constraints":["a=b"]}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x"}},"EndpointSpec":{"Mode":"dnsrr","Ports":[{"TargetPort":4294967295}]}}`,
		`{"Name":"a","Labels":{"mesh.schedule":"* * * * *","mesh.rebalance":"auto"},"TaskTemplate":{"ContainerSpec":{"Image":"x"}},"Mode":{"GlobalJob":{}}}`,
		`{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"x"},"Resources":{"Limits":{"NanoCPUs":-1},"Reservations":{"GenericResources":[{}]}}},"UpdateConfig":{"MaxFailureRatio":2}}`,
	} {
		f.Add(seed)
	}
	shared := apitest.New(f)
	f.Fuzz(func(t *testing.T, body string) {
		ownRig := *shared
		r := &ownRig
		r.T = t
		before := storeContent(r)
		created := r.Do("POST", "/services/create", body)
		if created.Status != http.StatusCreated {
			if created.Status < 400 || created.Status >= 500 && created.Status != http.StatusNotImplemented {
				t.Errorf("status %d: %s", created.Status, created.Body)
			}
			if storeContent(r) != before {
				t.Error("a rejected spec has changed the store")
			}
			return
		}
		id := apitest.Decode[swarm.ServiceCreateResponse](created).ID
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/"+id, nil).Want(200, ""))
		r.Do("POST", fmt.Sprintf("/services/%s/update?version=%d", id, s.Version.Index), s.Spec).Want(200, "")
		r.Do("DELETE", "/services/"+id, nil).Want(200, "")
		r.Change(func(tx *store.Tx) error { // as the reaper does
			for _, spec := range tx.SpecsOf(id) {
				tx.Remove(spec)
			}
			return nil
		})
		if storeContent(r) != before {
			t.Error("objects of the removed service are still in the store")
		}
	})
}

// storeContent returns a snapshot of the store without the index in its first line.
func storeContent(r *apitest.Rig) string {
	r.T.Helper()
	var b bytes.Buffer
	if err := r.Control.Store().Snapshot()(&b); err != nil {
		r.T.Fatal(err)
	}
	_, objects, _ := strings.Cut(b.String(), "\n")
	return objects
}
