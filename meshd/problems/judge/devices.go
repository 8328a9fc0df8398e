package judge

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

// judgeDevices reports what keeps devices out, and those that tasks call and that are about to expire.
func judgeDevices(q *inquiry) {
	const check = "devices"
	if q.reads(store.KindGateway); q.Gateway() == nil {
		return
	}
	q.reads(store.KindDevice, store.KindNode, store.KindAddress)
	if entries := q.Entries(); !slices.ContainsFunc(entries, placement.Reached) {
		f := q.warn(OfCluster(), check, catalog.EntryLost, "devices cannot connect: their entry is down or was removed",
			"lead their endpoint to another node or a floating address, and name that: `meshctl device entry NODE`")
		f.Severity, f.For, f.CausedBy = store.SeverityError, underWay, anyDown(keysOf(entries)...)
	}
	for _, n := range q.Nodes() {
		if placement.Reached(n) && !n.Supports(feature.EBPF) {
			q.warn(OfNode(n), check, catalog.DevicesUnsupported, "devices may not reach the tasks on node "+OfNode(n).Name,
				"give it the eBPF data path, or remove it").For = underWay
		}
	}
	for _, d := range q.Devices() {
		if life := d.Expires.Sub(d.UpdatedAt); d.Inbound && life > 24*time.Hour && q.Passed(d.Expires.Add(-min(life/4, 14*24*time.Hour))) {
			of := store.Subject{Kind: store.KindDevice, ID: d.ID, Name: d.Name}
			if len(d.Stacks) == 1 && len(d.Networks) == 0 {
				of.Stack = d.Stacks[0]
			}
			q.warn(of, check, catalog.DeviceExpires, fmt.Sprintf("tasks lose device %s on %s", d.Name, d.Expires.UTC().Format(expiryLayout)),
				fmt.Sprintf("keep it with `meshctl device renew %s`, or remove it", d.Name))
		}
	}
}
