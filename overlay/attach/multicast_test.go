package attach

import (
	"fmt"
	"strings"
	"testing"
)

func TestOneEndpointOfAContainerGetsTheRoutesForGroups(t *testing.T) {
	e := newEngine(t)
	e.must("NetworkDriver.CreateNetwork", strings.Replace(createUser, `"mesh.vni"`, `"mesh.multicast":"true","mesh.vni"`, 1), nil)
	for i, c := range []struct {
		sandbox, options string
		want             bool
	}{{"a", `"mesh.no-groups":"true"`, false}, {"a", "", true}, {"a", "", false}, {"b", "", true}} {
		request := fmt.Sprintf(`{"NetworkID":"n2","EndpointID":"%016d","Interface":{"Address":"10.0.1.7/24"},"SandboxKey":%q,"Options":{%s}}`, i, c.sandbox, c.options)
		e.call("NetworkDriver.CreateEndpoint", request)
		if got := fmt.Sprint(e.call("NetworkDriver.Join", request)); strings.Contains(got, "224.0.0.0/4") != c.want {
			t.Errorf("endpoint %d, %+v: got %s", i, c, got)
		}
		e.stop()
		e.start()
	}
}
