// Package dashboard shows the cluster in a browser. It computes what the page displays, streams the changes as server-sent events, and
// serves the files of the page. See docs/observing.md for the manual.
//
// Package dashboardapi declares the endpoints. The folder ui has the TypeScript sources of the page, and embeds their build. The command
// ("meshctl dashboard") is in cmd/meshctl/dashboard. It is the web server that logs browsers in, and forwards their requests to a manager.
// The core keeps nothing for the dashboard alone. Problems come from meshd/problems, and the figures of nodes from meshd/observe.
//
// [Reader] converts a stored object to the form that the page displays. It also decides the [Health] of each object, so that all pages
// agree. [Live] keeps these objects up to date for all connected clients.
//
// [Meter] collects the load of nodes and the traffic between services, but only while a client requests them. Nodes count connections for
// each service, not for each client. The shares of several clients on one node are therefore estimates.
//
//	STATE                             OWNER
//	Live.feeds                        Live.mu
//	feed.objects, changes of streams  feed.mu; a goroutine of the feed writes them, and ends with the last stream
//	Meter.last                        Meter.mu
package dashboard
