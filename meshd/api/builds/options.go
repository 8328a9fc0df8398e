package builds

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
)

// frontend is the image with the latest stable syntax of Dockerfiles.
const frontend = "docker/dockerfile:1"

var (
	// allowed has the options that a deployer may set, as NAME or NAME=VALUE.
	allowed = strings.Fields(`t dockerfile target platform buildargs labels extrahosts q nocache pull rm forcerm version session
		memory memswap shmsize cpuperiod cpuquota networkmode=default networkmode=none remote=client-session`)
	// unset has what clients send for options that the user has not set.
	unset = []string{"", "0", "null", "[]", "{}"}
)

// Build returns the handler of POST /build, which leaves admins to another one.
func (h Handlers) Build(admin wire.Handler) wire.Handler { return h.byRole(admin, h.build) }

func (h Handlers) build(w http.ResponseWriter, r *http.Request, c member.Control) error {
	query, err := options(r)
	if err != nil {
		return err
	}
	var stack string
	for _, name := range query["t"] {
		if stack, err = stackOf(r, c, name, true); err != nil {
			return err
		}
	}
	if stack == "" {
		return fault.New(http.StatusForbidden, "a build without a name needs the role admin; add --tag STACK_NAME, such as shop_web for the stack shop")
	}
	var all bool
	c.Store().View(func(v *store.View) { all = allow.HasAllImages(v, stack) })
	if query.Get("version") == string(build.BuilderBuildKit) {
		if err := h.confineBuildKit(r, query, stack, all); err != nil {
			return err
		}
	}
	query.Set("forcerm", "1") // the user could not remove the containers
	if !all {
		query.Set("pull", "1") // FROM and COPY --from would otherwise read any image of this engine
		if !query.Has("q") {
			w = noted{w, fmt.Sprintf("Base images come from registries, and BuildKit uses the syntax %s. "+
				"An admin lifts both limits with: meshctl access grant %s --image '*'\n", frontend, stack)}
		}
	}
	return h.forward(w, r, query)
}

// options returns the options that a request sets, if all of them are allowed.
func options(r *http.Request) (url.Values, error) {
	query := url.Values{}
	for name, values := range r.URL.Query() {
		for _, value := range values {
			switch {
			case slices.Contains(unset, value):
			case name == "session":
				query.Set(name, ownKey(r, value))
			case slices.Contains(allowed, name) || slices.Contains(allowed, name+"="+value):
				query.Add(name, value)
			default:
				return nil, access.UserOf(r.Context()).Refusal(fmt.Sprintf("the build option %.100q", name+"="+value), access.Admin, nil)
			}
		}
	}
	return query, nil
}

// confineBuildKit gives a stack its own cache mounts, and a frontend that respects them and pulls base images. A Dockerfile could
// otherwise name any program as its frontend. No option selects the one that is built into the engine.
func (h Handlers) confineBuildKit(r *http.Request, query url.Values, stack string, allImages bool) error {
	var args map[string]*string
	if json.Unmarshal([]byte(cmp.Or(query.Get("buildargs"), "{}")), &args) != nil || args == nil {
		return fault.Invalid("invalid buildargs: want a JSON object of strings")
	}
	args["BUILDKIT_CACHE_MOUNT_NS"] = new("stack-" + stack)
	if !allImages {
		args["BUILDKIT_SYNTAX"] = new(frontend)
	}
	text, err := json.Marshal(args)
	query.Set("buildargs", string(text))
	// Without the bridge, each RUN would fail. The client cannot see the engine's networks.
	if _, err := h.Engine.Network(r.Context(), network.NetworkBridge); err != nil && fault.Of(err).Status == http.StatusNotFound {
		query.Set("networkmode", network.NetworkNone)
	}
	return err
}

// noted begins the output of a build with a note.
type noted struct {
	http.ResponseWriter
	note string
}

// WriteHeader implements http.ResponseWriter.
func (n noted) WriteHeader(status int) {
	n.Header().Del("Content-Length")
	n.ResponseWriter.WriteHeader(status)
	if status == http.StatusOK {
		_ = json.NewEncoder(n).Encode(map[string]string{"stream": n.note}) // fails only if the client has disconnected
	}
}

// Unwrap is for http.ResponseController.
func (n noted) Unwrap() http.ResponseWriter { return n.ResponseWriter }
