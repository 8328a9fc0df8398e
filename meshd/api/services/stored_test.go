package services_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestUpdateOfInvalidStoredService checks that a service with invalid fields, which an earlier version of meshd
// accepted, can be scaled, updated and rolled back, while further invalid fields are rejected.
func TestUpdateOfInvalidStoredService(t *testing.T) {
	r := apitest.New(t)
	ids := map[string]string{}
	for _, kind := range []string{"secret", "config"} {
		ids[kind] = apitest.Decode[swarm.SecretCreateResponse](r.Do("POST", "/"+kind+"s/create", `{"Name":"real","Data":"aGk="}`).Want(201, "")).ID
	}
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	file := `"File":{"Name":"f","UID":"0","GID":"0","Mode":292}`
	earlier := `{"Name":"web","Labels":{"mesh.publish":"` + strings.Repeat("eth0,", 32) + `eth0"},"TaskTemplate":{
		"ContainerSpec":{"Image":"nginx","Env":["=x"],"Dir":"a","Sysctls":{"net.core.somaxconn":"1024\n"},"CapabilityAdd":["CAP_NOPE"],"Healthcheck":{"Test":["curl","a"]},
			"Ulimits":[{"Name":"nope","Soft":1,"Hard":1}],"Mounts":[{"Type":"volume","Source":"/v","Target":"/a"}],
			"Secrets":[{"SecretID":"` + ids["secret"] + `","SecretName":"called",` + file + `}],
			"Configs":[{"ConfigID":"` + ids["config"] + `","ConfigName":"called",` + file + `}]},
		"Resources":{"Limits":{"NanoCPUs":1000000,"MemoryBytes":4194304}}},
		"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8080},{"TargetPort":80,"PublishedPort":8080,"PublishMode":"host"}]}}`
	want := spectest.With(t, earlier)
	spec.Normalize(want)
	if err := spec.ValidateUpdate(want); err != nil {
		t.Fatalf("ValidateUpdate rejects a spec that earlier versions accepted: %v", err)
	}
	r.Do("POST", "/services/create", strings.Replace(earlier, `"web"`, `"new"`, 1)).Want(400, "")
	r.Change(func(tx *store.Tx) error {
		next := *tx.ServiceByName("web")
		next.Spec = *want
		tx.Update(&next)
		return nil
	})
	get := func() swarm.Service {
		return apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
	}
	update := func(query string, change func(*swarm.ServiceSpec)) apitest.Response {
		s := get()
		change(&s.Spec)
		return r.Do("POST", fmt.Sprintf("/services/web/update?version=%d%s", s.Version.Index, query), s.Spec)
	}
	update("", func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(3)) }).Want(200, "")
	for want, change := range map[string]func(*swarm.ServiceSpec){
		"8081/tcp in both modes": func(s *swarm.ServiceSpec) {
			s.EndpointSpec.Ports = append(s.EndpointSpec.Ports, swarm.PortConfig{TargetPort: 81, PublishedPort: 8081},
				swarm.PortConfig{TargetPort: 81, PublishedPort: 8081, PublishMode: "host"})
		},
		`"a\nb" has a line break`:      func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Hostname = "a\nb" },
		"secret not found: other":      func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Secrets[0].SecretName = "other" },
		"config not found: other":      func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Configs[0].ConfigName = "other" },
		"variable 2 has no name":       func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = []string{"=x", "=y"} },
		"invalid memory value 4194305": func(s *swarm.ServiceSpec) { s.TaskTemplate.Resources.Limits.MemoryBytes++ },
	} {
		update("", change).Want(400, want)
	}
	update("", func(s *swarm.ServiceSpec) { // a valid spec
		*s = *spectest.With(t, spectest.Web)
	}).Want(200, "")
	update("&rollback=previous", func(*swarm.ServiceSpec) {}).Want(200, "")
	if s := get(); s.Spec.TaskTemplate.ContainerSpec.Secrets[0].SecretName != "called" {
		t.Fatalf("rolled back to %+v", s.Spec)
	}
}
