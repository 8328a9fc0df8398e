package devices

import (
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// passAhead is how long before its credential expires a device passes to another, so that its connections continue.
const passAhead = 10 * time.Minute

// Release handles the devices of the credentials and trusts that a transaction removes. Each passes to another credential of its user,
// or is removed if none covers it. If name is that of a user, all devices of that user are removed.
func Release(tx *store.Tx, name string, ids []string) (passed []devicesapi.PassedDevice, removed []string) {
	ends := func(chain []string) bool {
		return slices.ContainsFunc(chain, func(id string) bool { return slices.Contains(ids, id) })
	}
	remaining := slices.DeleteFunc(tx.Credentials(), func(c *store.Credential) bool { return ends(lineage(tx.View, c.ID)) })
	gone := map[string]bool{}
	for _, d := range tx.Devices() {
		if name != "" && d.User == name {
			gone[d.ID] = true
		} else if ends(d.Credentials) {
			next := successor(tx.View, d, remaining)
			if next == nil {
				gone[d.ID] = true
				continue
			}
			tx.Update(next)
			passed = append(passed, devicesapi.PassedDevice{Name: d.Name, User: d.User, Credential: next.Credentials[0], Expires: next.Expires})
		}
	}
	return passed, tx.RemoveDevices(func(d *store.Device) bool { return gone[d.ID] })
}

// PassExpiring passes the devices whose credential is about to expire to another credential of their user. It leaves expired devices
// alone, since a name may belong to another person later.
func PassExpiring(tx *store.Tx) {
	all, now := tx.Credentials(), time.Now()
	for _, d := range tx.Devices() {
		due := d.Expires.After(now) && d.Expires.Sub(now) < passAhead
		if !due || len(d.Credentials) == 0 || !tx.InForce(tx.Credential(d.Credentials[0]), now) {
			continue
		}
		if next := successor(tx.View, d, all); next != nil && next.Expires.After(d.Expires) && tx.Len() < control.MaxBatch {
			tx.Update(next)
		}
	}
}

// successor returns a device as it would be with the candidate that lets it work longest, or nil if no candidate covers its rights.
// The device reaches no more than before.
func successor(v *store.View, d *store.Device, candidates []*store.Credential) (best *store.Device) {
	for _, c := range candidates {
		u := access.User{Name: c.Name, Role: access.Role(c.Role), Stacks: c.Stacks}
		if c.Name != d.User || !v.InForce(c, time.Now()) || scope.Device(u, d) != nil || u.Restricted() && !d.Confined {
			continue
		}
		next := *d
		if u.Restricted() {
			allowed := joinable(v, d.Stacks)
			next.Granted = slices.DeleteFunc(slices.Clone(d.Granted), func(network string) bool { return !slices.Contains(allowed, network) })
		}
		if !cutShort(v, d) {
			next.Requested = d.Expires
		}
		if tie(v, &next, c.ID); best == nil || next.Expires.After(best.Expires) {
			best = &next
		}
	}
	return best
}

// cutShort reports whether a device expires with a credential, before the requested time. Requested alone does not show that, since
// a stored device may have been renewed without a change of it.
func cutShort(v *store.View, d *store.Device) bool {
	return d.Requested.After(d.Expires) && slices.ContainsFunc(d.Credentials, func(id string) bool {
		c := v.Credential(id)
		return c != nil && c.Expires.Equal(d.Expires)
	})
}

// tie lets a device end with a credential and its parents, or at the requested time if that is sooner.
func tie(v *store.View, d *store.Device, credential string) {
	d.Credentials, d.Expires = lineage(v, credential), d.Requested
	for _, id := range d.Credentials {
		if c := v.Credential(id); c != nil && c.Expires.Before(d.Expires) { // a trust does not expire
			d.Expires = c.Expires
		}
	}
}

// lineage returns the ID of a credential, followed by those of its parents. It returns nil for "".
func lineage(v *store.View, id string) (ids []string) {
	for id != "" {
		ids = append(ids, id)
		c := v.Credential(id)
		if c == nil {
			break
		}
		id = c.Parent
	}
	return ids
}
