package api

import (
	"net/http"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// checkVersion returns an error if version v of the API does not serve a request for path. byEngine says that the engine refuses that
// version too, so that the client can get the engine's own response.
func (s *Server) checkVersion(r *http.Request, v wire.Version, path string) (byEngine bool, err error) {
	if s.refuseVersion(v) == nil {
		return false, nil
	}
	high, low, down := s.engine.AskVersions(r.Context())
	if down != nil && !v.Less(wire.Oldest) { // the client may have agreed on v before the engine stopped
		return false, nil
	}
	err = s.refuseVersion(v)
	first, _, _ := strings.Cut(strings.ToLower(path[1:]), "/")
	own := swarmSegments[first] || first == "mesh" || access.UserOf(r.Context()).Restricted()
	refused := v.Less(low) && !low.Less(wire.Oldest) || high.Less(v) && !high.Less(wire.Translated)
	return err != nil && down == nil && refused && !own, err
}

// refuseVersion returns the error for a version that is not offered.
func (s *Server) refuseVersion(v wire.Version) error {
	switch high, low := s.engine.Offered(); {
	case high.Less(v):
		return fault.Invalid("client version %s is too new. Maximum supported API version is %s", v, high)
	case v.Less(low):
		return fault.Invalid(
			"client version %s is too old. Minimum supported API version is %s, please upgrade your client to a newer version", v, low)
	}
	return nil
}
