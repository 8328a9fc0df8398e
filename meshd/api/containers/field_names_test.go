package containers_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// TestFieldNamesInAnyCase checks that clients cannot bypass the managers, or replace the address and the task from them,
// by another spelling of field names. The engine ignores their case.
func TestFieldNamesInAnyCase(t *testing.T) {
	const settings = `{"ipamCONFIG":{"IPv4Address":"10.254.0.66"},"driverOpts":{"mesh.task":"another"},"aliases":["a"]}`
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("att")
	check := func(endpoint network.EndpointSettings) {
		t.Helper()
		if endpoint.DriverOpts[netopt.Task] != "task1" || endpoint.IPAMConfig == nil || endpoint.IPAMConfig.IPv4Address.String() != "10.254.0.9" {
			t.Errorf("the engine got the task %v and the address %v", endpoint.DriverOpts, endpoint.IPAMConfig)
		}
		if len(r.Node.Attached) != 1 || len(r.Node.Attached[0].Networks) != 1 || len(r.Node.Attached[0].Networks[0].Aliases) != 1 {
			t.Errorf("the managers got %+v", r.Node.Attached)
		}
		r.Node.Attached, r.Engine.Bodies = nil, nil
	}
	for _, body := range []string{
		`{"HostConfig":{"NetworkMode":"att"},"NetworkingConfig":{"EndpointsConfig":{"att":` + settings + `}}}`,
		`{"hostconfig":{"networkmode":"att"},"networkingconfig":{"endpointsconfig":{"att":` + settings + `}}}`,
		`{"HO\u017ftConfig":{"Networ\u212aMode":"att"},"networkingConfig":{"EndpointsConfig":{"att":` + settings + `}}}`,
		`{"networkingConfig":{"endpointsConfig":{"att":` + settings + `}}}`,
	} {
		r.Do("POST", "/containers/create", body).Want(http.StatusCreated, "newid")
		var created struct {
			NetworkingConfig network.NetworkingConfig
		}
		if err := json.Unmarshal([]byte(r.Engine.Bodies[0]), &created); err != nil {
			t.Fatal(err)
		}
		if created.NetworkingConfig.EndpointsConfig["att"] == nil {
			t.Fatalf("%s: the engine got %s", body, r.Engine.Bodies[0])
		}
		check(*created.NetworkingConfig.EndpointsConfig["att"])
	}

	r.Engine.Containers = map[string]string{"free": `{"Id":"freeid","Name":"/free","HostConfig":{"NetworkMode":"default"}}`}
	r.Do("POST", "/networks/att/connect", `{"container":"free","endpointconfig":`+settings+`}`).Want(http.StatusOK, "")
	var connected struct{ EndpointConfig network.EndpointSettings }
	if err := json.Unmarshal([]byte(r.Engine.Bodies[0]), &connected); err != nil {
		t.Fatal(err)
	}
	check(connected.EndpointConfig)
}

// TestAmbiguousBodiesAreRejected checks requests that the engine could decode differently than meshd. For example, it
// merges the values if a field occurs twice.
func TestAmbiguousBodiesAreRejected(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("att")
	for _, c := range []struct{ path, body string }{
		{"/containers/create", `{"HostConfig":{"NetworkMode":"att"},"HostConfig":{"Memory":5}}`},
		{"/containers/create", `{"HostConfig":{"NetworkMode":"att"},"hostConfig":{"Memory":5}}`},
		{"/containers/create", `{"HostConfig":{"NetworkMode":"mine","networkMode":"att"}}`},
		{"/containers/create", `{"Labels":{"mesh.policy":"web"},"HostConfig":{},"HostConfig":{}}`},
		{"/containers/create", `{"HostConfig":{"NetworkMode":"att","Dns":5}}`},
		{"/containers/create", `{"HostConfig":{"NetworkMode":"att"}} {}`},
		{"/networks/att/connect", `{"Container":"c1","EndpointConfig":{"DriverOpts":{},"driveropts":{}}}`},
		{"/networks/ingress/disconnect", `{"Container":"c1"} {}`},
	} {
		r.Do("POST", c.path, c.body).Want(http.StatusBadRequest, "invalid JSON")
	}
	r.Do("POST", "/volumes/create", `{"ClusterVolumeSpec":{}} {}`).Want(http.StatusNotImplemented, "cluster volumes")
	if got := r.Engine.Bodies; len(got) > 0 {
		t.Errorf("the engine got %q", got)
	}
}
