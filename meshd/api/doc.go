// Package api serves Docker's Engine API, and meshd's own API below /mesh. It handles requests for the swarm (swarm, nodes, services,
// tasks, secrets, configs, overlay networks) with the replicated store, and forwards all others to the node's own Docker Engine.
//
// # Requests
//
// [Server.ServeHTTP] authenticates the user, assigns an ID to the request and writes it to the audit log. Server.dispatch checks the API
// version in the path and looks for a route. It forwards a request without a route to the engine, in a version that the engine supports.
// Some of the engine's paths have a handler, which only decides whether the request concerns the swarm or an object that meshd protects. If
// it does not, or if the body is malformed, the handler forwards the request unchanged. These packages take part in many requests:
//
//	guard     authenticates the user, and cancels a request when the user loses access
//	audit     writes the audit log
//	hide      redacts passwords for viewers
//	hijack    proxies attach, exec and other requests that take over their connection
//	throttle  limits the requests that a manager fans out to many nodes
//
// # Routes
//
// [New] collects the core's routes from these packages:
//
//	system      ping, version, info, events
//	cluster     the swarm itself: init, join, leave, settings, keys, level
//	nodes       nodes, and requests that a manager forwards to a node
//	services    services and tasks, with their logs and resource usage
//	runs        one-off commands
//	stacks      deploys and the history of stacks; package preview computes what a deploy would do
//	secrets     secrets and configs
//	networks    networks of the swarm and of the engine
//	containers  containers, also on networks of the swarm
//	builds      the paths of the engine that deployers need for builds
//	pinning     image lookups, and the choice of an image for a tag
//	dataplane   metrics, checks, flows, traces
//	doctor      diagnostic checks of all nodes, the list of problems, and silences
//	bundle      diagnostic data for a bug report
//	engine      the proxy, safeguards for prunes, and translation for engines that are older than the client
//
// The packages in meshd/features add their routes through [feature.Feature.Routes]. This package imports none of them.
//
// Each route declares the right that it needs (package access). A route of Docker's API is a call of [wire.NewRoute]. A route of meshd's
// own API is an [endpoint.Endpoint], which member.Handle serves and meshctl calls. Most endpoints of the core are in meshd/report. The
// mode of an endpoint says whether it needs a manager, and whether managers can call it on other nodes; see [Server.RegisterCalls].
//
// # Handlers
//
// Handlers that need the swarm's state run behind member.OnManager, as do endpoints with the mode [endpoint.Manager]. On a worker, it
// rejects the request. On a manager, it first waits until the local store has every acknowledged write. The handlers decode requests with
// package wire, validate them with package spec, find objects with package lookup, and convert them to Docker's types with package view.
// They return errors, to which package fault assigns an HTTP status and a message.
//
// # Goroutines
//
//	GOROUTINE                  OWNS                      ENDS
//	one per request            its response              with the request
//	system: reader of events   one stream of the engine  with the request
//	throttle: shared requests  one request to all nodes  with its clients
//	stacks: timers             a session, or a draft     within minutes
//	Serve: shutdown            -                         with Serve
package api
