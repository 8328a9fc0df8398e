package policies

import (
	"cmp"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// setDefault returns the handler that sets the default of a stack or a network. The audit log has its mode, which is in the path, and
// the parameter name.
func setDefault(set func(tx *store.Tx, name string, mode netpolicy.Mode) error) member.ManagerHandler {
	return func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		mode, err := netpolicy.ParseMode(r.PathValue("id"))
		if err != nil {
			return fault.Invalid("%v", err)
		}
		name := r.URL.Query().Get("name")
		if name == "" {
			return fault.Invalid("the name of the stack or network is missing")
		}
		if err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error { return set(tx, name, mode) }); err != nil {
			return err
		}
		return wire.ReplyOK(w)
	}
}

// stackDefault refuses a foreign stack at once, because the result would reveal its default.
func stackDefault(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := scope.Need(access.UserOf(r.Context()), access.Deployer, r.URL.Query().Get("name"), "setting a default policy"); err != nil {
		return err
	}
	return setDefault(setStackDefault)(w, r, c)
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

// restrict adds and removes restricted ranges.
func restrict(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.Restriction
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	add, errAdd := policy.ParseRanges(strings.Join(req.Add, ","))
	remove, errRemove := policy.ParseRanges(strings.Join(req.Remove, ","))
	if err := cmp.Or(errAdd, errRemove); err != nil {
		return fault.Invalid("%v", err)
	}
	if len(add)+len(remove) == 0 {
		return fault.Invalid("name at least one address or range")
	}
	if err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error { return changeRestricted(tx, add, remove) }); err != nil {
		return err
	}
	return wire.ReplyOK(w)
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
