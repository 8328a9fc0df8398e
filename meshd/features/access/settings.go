package access

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const maxNames, maxHost = 64, 253

var dnsName = regexp.MustCompile(`^\w[\w-]*(\.\w[\w-]*)*$`)

func invalidHost(s string) bool {
	return net.ParseIP(s) == nil && (len(s) > maxHost || !dnsName.MatchString(s))
}

func showAPI(r member.Request, _ endpoint.None) (out report.API, _ error) {
	r.Control.Store().View(func(v *store.View) { out = credential.API(v) })
	return out, nil
}

// updateAPI lets all managers try a port before it is stored, and then waits until they listen.
func (h handlers) updateAPI(r member.Request, req accessapi.UpdateAPI) (out report.API, _ error) {
	var api store.API
	err := lookup.View(r.Control.Store(), func(v *store.View) (err error) { api, err = h.changed(v, req); return err })
	if err != nil {
		return out, err
	}
	if api.Port != 0 {
		if why := reasons(askManagers(r.Context(), r.Control, fmt.Sprint(NodePath, "?try=", api.Port), "")); why != "" {
			return out, fault.New(http.StatusConflict,
				"nothing was changed, because not all managers can listen on port %d: %s", api.Port, why)
		}
	}
	err = store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) (err error) {
		cluster := *tx.Cluster()
		cluster.API, err = h.changed(tx.View, req)
		tx.Update(&cluster)
		return err
	})
	if err != nil {
		return out, err
	}
	if why := reasons(askManagers(r.Context(), r.Control, NodePath, "")); why != "" {
		return out, fault.New(http.StatusServiceUnavailable, "the setting is stored, but these managers have yet to apply it: %s", why)
	}
	return showAPI(r, endpoint.None{})
}

// changed returns the settings after a request. The authority stays while the port is off, so that credentials work again later.
func (h handlers) changed(v *store.View, req accessapi.UpdateAPI) (store.API, error) {
	api := v.Cluster().API
	if req.Names != nil {
		api.Names = *req.Names
	}
	switch i := slices.IndexFunc(api.Names, invalidHost); {
	case i >= 0:
		return api, fault.Invalid("--api-name takes a DNS name or an IP address without a port, not %q", api.Names[i])
	case len(api.Names) > maxNames:
		return api, fault.Invalid("--api-name takes at most %d names", maxNames)
	case req.Listen == nil && api.Port == 0:
		return api, fault.Invalid("the managers have no port for users yet: add --api :2376")
	case req.Listen == nil:
		return api, nil
	case *req.Listen == "off":
		api.Port = 0
		return api, nil
	}
	port, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimPrefix(*req.Listen, "0.0.0.0:"), ":"), 10, 16)
	if err != nil || port == 0 {
		return api, fault.Invalid(`--api takes a port such as ":2376", or "off", not %q; managers listen on all their addresses`, *req.Listen)
	}
	if api.Port = uint16(port); api.Cert == nil {
		ca, err := certs.NewNamedCA(accessapi.UsersCA)
		if err != nil {
			return api, err
		}
		api.Cert, api.Key = ca.CertPEM(), ca.KeyPEM()
	}
	return api, spec.CheckAPIPort(v, uint32(port), h.Ports)
}

// askManagers calls Port.ServeHTTP on all managers but one. By their names, it returns why they cannot listen, or gave no answer.
func askManagers(ctx context.Context, c member.Control, path, except string) (unable, silent map[string]string) {
	var all []*store.Node
	c.Store().View(func(v *store.View) {
		all = slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return n.ManagerStatus == nil || n.ID == except })
	})
	unable, silent = map[string]string{}, map[string]string{}
	rpc.AskAll(ctx, all, rpc.Fanout{Total: guard.StreamLease}, tunnel.Ask[string](c.Nodes(), path), func(i int, why string, err error) {
		if err != nil {
			silent[all[i].Hostname()] = err.Error() + " (bring it back, or demote it)"
		} else if why != "" {
			unable[all[i].Hostname()] = why
		}
	})
	return unable, silent
}

func reasons(unable, silent map[string]string) string {
	var all []string
	maps.Copy(unable, silent)
	for _, name := range slices.Sorted(maps.Keys(unable)) {
		all = append(all, name+": "+unable[name])
	}
	return strings.Join(all, "; ")
}
