// Package sources lets a node ask the managers where to get an image that is pinned to a digest ([Client]). It also
// parses image names, and finds the services and nodes that use an image (use.go). Package images transfers the data,
// and meshd/features/images is the managers' side.
//
//	GOROUTINE  STARTED BY     ENDS WITH
//	heartbeat  Client.Obtain  the transfer
package sources
