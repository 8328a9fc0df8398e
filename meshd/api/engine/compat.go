package engine

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// newOption is an option that older engines silently ignore. meshd translates or rejects it instead, so
// that clients notice that it has no effect.
type newOption struct {
	method, route string // the arguments of wire.NewRoute
	name          string // of a query parameter, or the path of a field in the body
	since         wire.Version
	// translate changes the request for an older engine. If it is nil, the request is rejected.
	translate func(r *http.Request)
}

// newQueryOptions lists the options in queries. Options for which a change of the query is not enough have
// their own handlers, such as volumePrune and systemDF.
var newQueryOptions = []newOption{
	// Without these, the engine removes more than requested.
	{http.MethodDelete, "/images/**", "platforms", wire.V(1, 50), nil},
	{http.MethodPost, "/build/prune", "reserved-space", wire.V(1, 48), keepStorage},
	{http.MethodPost, "/build/prune", "max-used-space", wire.V(1, 48), nil},
	{http.MethodPost, "/build/prune", "min-free-space", wire.V(1, 48), nil},
	// Without this, the process gets a signal on which it may not stop gracefully.
	{http.MethodPost, "/containers/*/stop", "signal", wire.V(1, 42), nil},
	{http.MethodPost, "/containers/*/restart", "signal", wire.V(1, 42), nil},
	// Without this, the image is for another platform.
	{http.MethodPost, "/images/**/push", "platform", wire.V(1, 46), nil},
	{http.MethodPost, "/images/load", "platform", wire.V(1, 48), nil},
	{http.MethodGet, "/images/get", "platform", wire.V(1, 48), nil},
	{http.MethodGet, "/images/**/get", "platform", wire.V(1, 48), nil},
	{http.MethodGet, "/images/**/history", "platform", wire.V(1, 48), nil},
	{http.MethodGet, "/images/**/json", "platform", wire.V(1, 49), nil},
}

// newContainerFields lists the fields in requests to create a container. "*" stands for all elements. It does not
// contain BindOptions.ReadOnlyNonRecursive, because this is what older engines do by default.
var newContainerFields = []newOption{
	{name: "HostConfig/Annotations", since: wire.V(1, 43)},
	{name: "Healthcheck/StartInterval", since: wire.V(1, 44)},
	{name: "HostConfig/Mounts/*/BindOptions/ReadOnlyForceRecursive", since: wire.V(1, 44)},
	{name: "HostConfig/Mounts/*/VolumeOptions/Subpath", since: wire.V(1, 45)},
	{name: "HostConfig/Mounts/*/TmpfsOptions/Options", since: wire.V(1, 46)},
	{name: "NetworkingConfig/EndpointsConfig/*/DriverOpts/com.docker.network.endpoint.sysctls", since: wire.V(1, 46)},
	{name: "NetworkingConfig/EndpointsConfig/*/GwPriority", since: wire.V(1, 48)},
}

// keepStorage renames the option reserved-space to its former name, keep-storage.
func keepStorage(r *http.Request) {
	q := r.URL.Query()
	q.Set("keep-storage", q.Get("reserved-space"))
	q.Del("reserved-space")
	wire.WithQuery(r, q)
}

// TranslateQuery translates the options in a request's query for an older engine. It returns an error if this is not
// possible. segments are those of the request's path.
func (e *Engine) TranslateQuery(r *http.Request, segments []string) error {
	if r.URL.RawQuery == "" {
		return nil
	}
	for _, o := range newQueryOptions {
		if r.URL.Query().Get(o.name) == "" || !wire.NewRoute(o.method, o.route, nil, access.Administer).Match(r, segments) {
			continue
		}
		older, err := e.olderThan(r, o.since)
		switch {
		case err != nil:
			return err
		case older && o.translate == nil:
			return unsupported(o)
		case older:
			o.translate(r)
		}
	}
	return nil
}

// CheckContainer returns an error if a request to create a container has a field that an older engine would ignore.
func (e *Engine) CheckContainer(r *http.Request, body []byte) error {
	for _, o := range newContainerFields {
		if !hasValue(body, strings.Split(o.name, "/")) {
			continue
		}
		if older, err := e.olderThan(r, o.since); err != nil {
			return err
		} else if older {
			return unsupported(o)
		}
	}
	return nil
}

func unsupported(o newOption) error {
	name := o.name[strings.LastIndex(o.name, "/")+1:]
	return fault.Invalid("%s needs a Docker Engine with API %s or later; upgrade the engine of this node, or omit the option", name, o.since)
}

// hasValue reports whether the field at path is not zero. It returns false for invalid requests, which the engine
// rejects.
func hasValue(value json.RawMessage, path []string) bool {
	if len(path) == 0 {
		return !slices.Contains([]string{"", "null", "false", "0", `""`, "{}", "[]"}, string(value))
	}
	var list []json.RawMessage
	if path[0] == "*" && json.Unmarshal(value, &list) == nil {
		return slices.ContainsFunc(list, func(v json.RawMessage) bool { return hasValue(v, path[1:]) })
	}
	var o wire.Object
	if json.Unmarshal(value, &o) != nil {
		return false
	}
	for name, v := range o {
		if (path[0] == "*" || wire.FoldName(name) == wire.FoldName(path[0])) && hasValue(v, path[1:]) {
			return true
		}
	}
	return false
}

// olderThan reports whether the client uses version since or a later one, but the engine is older. A request without
// a version counts as one for the latest version. Requests for older versions need no translation.
func (e *Engine) olderThan(r *http.Request, since wire.Version) (bool, error) {
	if v, versioned := wire.RequestVersion(r.Context()); versioned && v.Less(since) {
		return false, nil
	}
	high, _, err := e.Versions(r.Context())
	return err == nil && high.Less(since), err
}
