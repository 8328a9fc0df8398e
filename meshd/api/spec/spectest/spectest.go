// Package spectest provides specs of services for tests.
package spectest

import (
	"encoding/json"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

// Web is the JSON that a client sends to create a service with a published port.
const Web = `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8080}]}}`

// With returns a valid spec with the JSON of change merged into it.
func With(t testing.TB, change string) *swarm.ServiceSpec {
	t.Helper()
	var spec swarm.ServiceSpec
	for _, text := range []string{`{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`, change} {
		if err := json.Unmarshal([]byte(text), &spec); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	return &spec
}
