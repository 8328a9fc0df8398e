package devices

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkDevices reports what keeps devices out, and those that tasks call and that are about to expire.
func checkDevices(q *check.Case) {
	const topic = "devices"
	q.Reads(store.KindGateway)
	if q.Gateway() == nil {
		return
	}
	q.Reads(store.KindDevice, store.KindNode, store.KindAddress)
	if entries := q.Entries(); !slices.ContainsFunc(entries, placement.Reached) {
		f := q.Warn(check.OfCluster(), topic, catalog.EntryLost, "devices cannot connect: their entry is down or was removed",
			"lead their endpoint to another node or a floating address, and name that: `meshctl device entry NODE`")
		f.Severity, f.For, f.CausedBy = store.SeverityError, check.Transient, check.AnyDown(check.KeysOf(entries)...)
	}
	for _, n := range q.Nodes() {
		if placement.Reached(n) && !n.Supports(capability.EBPF) {
			q.Warn(check.OfNode(n), topic, catalog.DevicesUnsupported, "devices may not reach the tasks on node "+check.OfNode(n).Name,
				"give it the eBPF data path, or remove it").For = check.Transient
		}
	}
	for _, d := range q.Devices() {
		if life := d.Expires.Sub(d.UpdatedAt); d.Inbound && life > 24*time.Hour && q.Passed(d.Expires.Add(-min(life/4, 14*24*time.Hour))) {
			of := store.Subject{Kind: store.KindDevice, ID: d.ID, Name: d.Name}
			if len(d.Stacks) == 1 && len(d.Networks) == 0 {
				of.Stack = d.Stacks[0]
			}
			q.Warn(of, topic, catalog.DeviceExpires, fmt.Sprintf("tasks lose device %s on %s", d.Name, d.Expires.UTC().Format(check.ExpiryLayout)),
				fmt.Sprintf("keep it with `meshctl device renew %s`, or remove it", d.Name))
		}
	}
}
