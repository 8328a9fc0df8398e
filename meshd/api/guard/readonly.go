package guard

import (
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol"
)

var (
	ofNode = regexp.MustCompile(`^/(_ping|version|info|events|containers/(json|[^/]+/(json|logs|stats|top))|` +
		`images/(.+/)?json|networks(/[^/]+)?)$`)
	ofCluster = regexp.MustCompile(`^/((services|tasks)(/[^/]+(/logs)?)?|nodes(/[^/]+)?)$`)
)

// Writes reports whether a request may change something.
func Writes(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// ReaderFor returns the user as whom a request with a clean path is served, or an error if it is refused.
func ReaderFor(r *http.Request) (access.User, error) {
	const name = "a task with a read-only socket"
	_, path, _ := wire.SplitVersion(r.URL.Path)
	switch reads := !Writes(r) && r.Header.Get("Upgrade") == ""; {
	case reads && ofNode.MatchString(path):
		return access.User{Name: name, Role: access.Admin}, nil
	case reads && ofCluster.MatchString(path):
		return access.User{Name: name, Role: access.Viewer, Task: true}, nil
	}
	return access.User{}, fault.New(http.StatusForbidden,
		"%s %s is refused, because this task mounts Docker's socket read-only: for full access, remove :ro from the mount", r.Method, path)
}

// remembered is how long a refusal stays a problem. Some programs write once a day.
const remembered = 25 * time.Hour

// RefusedWrites remembers the refused writes of services. The zero value is ready for use.
type RefusedWrites struct {
	mu        sync.Mutex
	byService map[string]refusal
}

type refusal struct {
	first string
	last  time.Time
}

// Add records a request.
func (r *RefusedWrites) Add(service, request string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byService == nil {
		r.byService = map[string]refusal{}
	}
	if known, found := r.byService[service]; found {
		request = known.first // each other text would be a write to the store
	}
	r.byService[service] = refusal{protocol.Truncate(request, protocol.MaxStatusText), time.Now()}
}

// Recent returns the first refused request of each service that has had one lately.
func (r *RefusedWrites) Recent() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]string{}
	for service, refused := range r.byService {
		if time.Since(refused.last) < remembered {
			out[service] = refused.first
		}
	}
	return out
}
