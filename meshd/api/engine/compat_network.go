package engine

import (
	"encoding/json"
	"net/http"

	"github.com/meshd/meshd/meshd/api/wire"
)

var (
	// uniqueNetworks is the first version in which the engine always rejects a second network with the same name.
	// Older engines do so only if the request has CheckDuplicate.
	uniqueNetworks = wire.V(1, 44)
	// withoutIPv4 disables IPv4 for a network.
	withoutIPv4 = newOption{name: "EnableIPv4=false", since: wire.V(1, 48)}
)

// NetworkForEngine translates the body of a request to create a network of the engine for an older engine. It returns nil if the
// body needs no change.
func (e *Engine) NetworkForEngine(r *http.Request, body []byte) ([]byte, error) {
	var spec wire.Object
	var v4 *bool
	if json.Unmarshal(body, &spec) != nil || spec == nil || spec.Field("EnableIPv4", &v4) != nil {
		return nil, nil // the engine returns an error
	}
	older, err := e.olderThan(r, withoutIPv4.since)
	if err != nil {
		return nil, err
	}
	if older && v4 != nil && !*v4 {
		return nil, unsupported(withoutIPv4)
	}
	if older, err = e.olderThan(r, uniqueNetworks); err != nil || !older {
		return nil, err
	}
	spec.Set("CheckDuplicate", true)
	return json.Marshal(spec)
}
