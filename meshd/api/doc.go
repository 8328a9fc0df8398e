// Package api serves Docker's Engine API. It handles requests for the swarm (swarm,
// nodes, services, tasks, secrets, configs, overlay networks) with the replicated
// store, and forwards all others to the node's own Docker Engine.
//
// Server.ServeHTTP assigns an ID to each request and writes it to the audit log.
// Server.dispatch checks the version in the path and looks for a route. A request
// without a route is forwarded to the engine, in a version that the engine supports.
// A handler for a route of the engine only decides whether the request concerns the
// swarm or a guard. If not, or if the body is damaged, it forwards the request as it came.
// Each of these packages lists the routes of its handlers:
//
//	cluster     the swarm itself: init, join, leave, settings, keys
//	nodes       nodes, and requests that a manager forwards to one
//	services    services and tasks, with their logs
//	runs        one-off tasks
//	secrets     secrets and configs
//	images      pushed images; pinning chooses the image for a tag
//	stacks      drafts of deploys, and the history of stacks
//	networks    networks of the swarm and of the engine
//	containers  containers, also on networks of the swarm
//	volumes     lists, moves, backups, exports and imports of volumes
//	channels    where messages about problems go
//	users       credentials, and the port for their owners
//	grants      what the deployers of a stack may use beyond it
//	builds      the paths of the engine that deployers need for builds
//	enter       exec and attach for deployers
//	addresses   floating addresses
//	forwarding  connections of "meshctl forward"
//	system      ping, version, info, events
//	policies    network policy, refused connections, revocations
//	httpproxy   routes and certificates of the HTTP proxy
//	dataplane   metrics, checks, flows, traces
//	doctor      examinations of all nodes
//	problems    the list of what is wrong, and silences
//	backups     backups of the swarm's state
//	dashboard   the dashboard's files and streams
//	engine      the proxy, and translation for engines that are older than the client
//	hijack      attach, exec and other requests that take over their connection
//
// Each route declares the right that it needs (package access), and hide keeps passwords from viewers.
//
// Handlers that need the swarm's state run behind member.OnManager. It rejects their
// requests on workers, and on managers it first waits until the local store has every
// acknowledged write. The handlers decode requests with package wire, validate them
// with spec, find objects with lookup, and convert them to Docker's types with view.
// They return errors, to which fault assigns a status and a text.
//
//	GOROUTINE                  OWNS                      ENDS
//	one per request            its response              with the request
//	system: reader of events   one stream of the engine  with the request
//	throttle: shared requests  one request to all nodes  with its clients
//	stacks: timers             a session, or a draft     within minutes
//	Serve: shutdown            -                         with Serve
package api
