// Package check defines the type of the checks that detect problems in a cluster.
//
// The core and each feature provide [Check] values. The leader runs a check whenever a change in the store affects it, and package problems
// turns the findings into the cluster's list of problems. "meshctl doctor" shows that list, and also calls the Examine function of each
// check. [Cluster] and [EachService] create most checks:
//
//	check.Cluster(nil, func(c *check.Case) {
//		c.Reads(store.KindDevice) // run again when a device changes
//		if len(c.Devices()) > limit {
//			c.Warn(check.OfCluster(), topic, reason, cause, advice)
//		}
//	})
package check

import (
	"context"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Check finds the problems of one topic. It can divide the topic by keys, such as the IDs of services, so that a change costs little.
type Check struct {
	// Keys returns the keys by which the topic is divided. If it is nil, the only key is "".
	Keys func(*store.View) []string
	// Observe calls touch for the keys that a change may concern. It sees every change, so it must be quick. A key that has findings is
	// also checked again when a node goes down or returns.
	Observe func(e store.Event, touch func(key string))
	// Find checks a key, whose object may be gone. Nobody can write to the store meanwhile.
	Find func(c *Case, key string)
	// Ask replaces Find in a check that has to call others. Its Case has no View. After an error, the earlier findings stay.
	Ask func(ctx context.Context, c *Case, m member.Control) error
	// Examine runs only for "meshctl doctor", and also reports what is fine. It leaves out what listed has. m is nil on workers.
	Examine func(ctx context.Context, m member.Control, listed report.Problems) []report.Finding
}

// Finding is a problem as a check sees it. Its text must not change with the time alone, since each change is a write.
type Finding struct {
	// Problem needs an ID only if its Check can change. Since is optional, and is the time of the first finding by default.
	store.Problem
	// Item tells apart several problems with the same Subject and Check.
	Item string
	// For is how long the finding must last before it is listed.
	For time.Duration
	// CausedBy has the IDs of the problems that would explain this one. It becomes an effect of the first that exists.
	CausedBy []string
	// Brief is its text as an effect. The default is Cause.
	Brief string
}
