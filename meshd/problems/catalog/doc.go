// Package catalog declares the reasons of problems and alerts. A reason is a stable identifier by which users and scripts select them.
//
// docs/reasons.md is generated from the comments in this package. The comment of a group of constants names its topic and its guide. The
// comment of a constant says what the reason means, and then what a user usually does about it. After a change, run:
//
//	go test ./meshd/problems/catalog -update
//
// The tests also fail if a problem or an alert has a reason that is not declared here.
package catalog
