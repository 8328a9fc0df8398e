// Package catalog declares the reasons of problems and alerts: fixed words by which users and scripts select them.
//
// The comments are the source of docs/reasons.md. That of a group names its topic and its guide. That of a constant says what the reason
// means, and then what a user usually does. After a change, run:
//
//	go test ./meshd/problems/catalog -update
//
// The tests also fail if a problem or an alert gets a reason that is not declared here.
package catalog
