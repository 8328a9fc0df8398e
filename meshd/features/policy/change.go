package policy

import (
	"cmp"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// setDefault parses a request for the default of a stack or a network, and calls set in a transaction.
func setDefault(r member.Request, set func(tx *store.Tx, name string, mode netpolicy.Mode) error) error {
	mode, err := netpolicy.ParseMode(r.ID())
	if err != nil {
		return fault.Invalid("%v", err)
	}
	name := r.URL.Query().Get("name")
	if name == "" {
		return fault.Invalid("the name of the stack or network is missing")
	}
	return store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error { return set(tx, name, mode) })
}

// stackDefault refuses a foreign stack at once, because the result would reveal its default.
func stackDefault(r member.Request, _ endpoint.None) (endpoint.None, error) {
	if err := scope.Need(access.UserOf(r.Context()), access.Deployer, r.URL.Query().Get("name"), "setting a default policy"); err != nil {
		return endpoint.None{}, err
	}
	return endpoint.None{}, setDefault(r, setStackDefault)
}

func networkDefault(r member.Request, _ endpoint.None) (endpoint.None, error) {
	return endpoint.None{}, setDefault(r, setNetworkDefault)
}

func setStackDefault(tx *store.Tx, name string, mode netpolicy.Mode) error {
	return setSwarmLabel(tx, label.PolicyOfStack+name, mode.String())
}

func setNetworkDefault(tx *store.Tx, name string, mode netpolicy.Mode) error {
	n, err := lookup.Network(tx.View, name)
	if err != nil {
		return err
	}
	next := *n
	next.Spec.Labels = withLabel(n.Spec.Labels, label.Policy, mode.String())
	if mode == netpolicy.Allow {
		delete(next.Spec.Labels, label.Policy)
	}
	tx.Update(&next)
	return netpolicy.AdmitNetwork(tx.View, &next)
}

func restrict(r member.Request, req policyapi.Restriction) (endpoint.None, error) {
	add, errAdd := policy.ParseRanges(strings.Join(req.Add, ","))
	remove, errRemove := policy.ParseRanges(strings.Join(req.Remove, ","))
	if err := cmp.Or(errAdd, errRemove); err != nil {
		return endpoint.None{}, fault.Invalid("%v", err)
	}
	if len(add)+len(remove) == 0 {
		return endpoint.None{}, fault.Invalid("name at least one address or range")
	}
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error { return changeRestricted(tx, add, remove) })
	return endpoint.None{}, err
}

func changeRestricted(tx *store.Tx, add, remove []netip.Prefix) error {
	ranges := netpolicy.Restricted(tx.View)
	for _, p := range remove {
		if !slices.Contains(ranges, p) {
			return fault.New(http.StatusNotFound, `%s is not among the restricted ranges, which "meshctl policy ls" shows`, p)
		}
	}
	var texts []string
	for _, p := range append(slices.DeleteFunc(ranges, func(p netip.Prefix) bool { return slices.Contains(remove, p) }), add...) {
		texts = append(texts, p.String())
	}
	slices.Sort(texts)
	return setSwarmLabel(tx, label.Restricted, strings.Join(slices.Compact(texts), ","))
}

func setSwarmLabel(tx *store.Tx, l, value string) (err error) {
	if tx.Cluster() == nil {
		return store.ErrSequence
	}
	next := *tx.Cluster()
	if next.Spec.Labels, err = netpolicy.AdmitSwarm(tx.View, withLabel(next.Spec.Labels, l, value)); err != nil {
		return err
	}
	tx.Update(&next)
	return spec.CheckLabels("the labels of the swarm", next.Spec.Labels)
}

// withLabel returns a copy of labels with one more.
func withLabel(labels map[string]string, l, value string) map[string]string {
	out := wire.OrEmpty(maps.Clone(labels))
	out[l] = value
	return out
}
