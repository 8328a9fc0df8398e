// Package label declares the labels by which users ask for more than Docker's API has fields for. The packages that read a label check its
// value; test/docs checks that the manual explains each of them.
//
// This package is internal to meshd. Other modules should not import it.
package label

// Labels of services.
const (
	// Balance is how connections are spread over the tasks: random2, rr, leastconn or maglev.
	Balance = "mesh.lb"
	// Affinity is how long a silent client still returns to its last task.
	Affinity = "mesh.lb.affinity"
	// Locality prefers tasks on the node where a connection begins or enters.
	Locality = "mesh.lb.locality"
	// Weight gives weights by a property of nodes: node.labels.tier:big=4,small=1.
	Weight = "mesh.lb.weight"
	// Eject is after how many failures within which time a task gets no new connections.
	Eject = "mesh.lb.eject"
	// EjectFor is how long that lasts the first time, and at most.
	EjectFor = "mesh.lb.eject.for"

	// Publish restricts published ports to some interfaces and addresses of the nodes. With a dot and a port it concerns that port.
	Publish = "mesh.publish"
	// Ingress is how connections to published ports reach tasks: local, prefer or dsr.
	Ingress = "mesh.ingress"
	// Egress is the floating address or the node from which connections to the outside come.
	Egress = "mesh.egress"
	// Ranges lists the addresses and ranges that the tasks may route or use, besides their own.
	Ranges = "mesh.ranges"

	// VIP requests virtual addresses: 10.0.0.50, or front=10.0.0.50,back=10.0.1.50.
	VIP = "mesh.vip"
	// StableIP makes slots keep their addresses when their tasks are replaced.
	StableIP = "mesh.stable-ip"
	// DNSTTL is how long answers about the service may be cached.
	DNSTTL = "mesh.dns.ttl"
	// Port begins labels that name a port without publishing it: mesh.port.metrics=9090.
	Port = "mesh.port."

	// HTTP begins the labels by which a service is reached by host name. A name after it makes a further route: mesh.http.NAME.host.
	HTTP = "mesh.http"
	// HTTPHost lists the host names that lead to the service. *.example.com stands for all names with one part more.
	HTTPHost = "mesh.http.host"
	// HTTPPath is how paths begin that lead to the service.
	HTTPPath = "mesh.http.path"
	// HTTPStrip takes HTTPPath away from what tasks see.
	HTTPStrip = "mesh.http.strip"
	// HTTPPort is the port on which tasks listen.
	HTTPPort = "mesh.http.port"
	// HTTPProtocol is what tasks speak: http, https, h2c for HTTP/2 without TLS, which gRPC needs, or proxy for HTTP after a PROXY protocol header.
	HTTPProtocol = "mesh.http.protocol"
	// HTTPTLS is on, off for HTTP only, or optional for HTTP and HTTPS without a redirect.
	HTTPTLS = "mesh.http.tls"
	// HTTPCertificate is the secret with the certificate, its chain and its key.
	HTTPCertificate = "mesh.http.certificate"
	// HTTPDNS is the secret with access to the DNS zone of the host names, for certificates of wildcards.
	HTTPDNS = "mesh.http.dns"
	// HTTPWWW redirects to host names with www (add) or without (remove).
	HTTPWWW = "mesh.http.www"
	// HTTPAuth is the secret with the names and passwords of users, as htpasswd writes them.
	HTTPAuth = "mesh.http.auth"
	// HTTPAllow lists the networks whose clients are let in.
	HTTPAllow = "mesh.http.allow"
	// HTTPMaxBody is the largest request body.
	HTTPMaxBody = "mesh.http.max-body"
	// HTTPTimeout is how long a task may take until its answer begins.
	HTTPTimeout = "mesh.http.timeout"
	// HTTPRate is how many requests a client may send in a time.
	HTTPRate = "mesh.http.rate"
	// HTTPHeader, with a dot and a name, sets a header of all answers.
	HTTPHeader = "mesh.http.header"
	// HTTPCompress compresses answers.
	HTTPCompress = "mesh.http.compress"
	// HTTPSticky makes browsers return to the same task.
	HTTPSticky = "mesh.http.sticky"
	// HTTPWeight is the share of requests that the service gets, when several services have the same host and path.
	HTTPWeight = "mesh.http.weight"
	// HTTPHealth is a path that a task has to answer well to get requests.
	HTTPHealth = "mesh.http.health"
	// HTTPMatch is how HTTPPath is compared: segments, prefix or exact.
	HTTPMatch = "mesh.http.match"
	// HTTPBlock answers all requests of a route with 403.
	HTTPBlock = "mesh.http.block"
	// HTTPRedirect redirects a route to another URL or path.
	HTTPRedirect = "mesh.http.redirect"
	// HTTPRedirectRegex redirects the URLs that match regular expressions.
	HTTPRedirectRegex = "mesh.http.redirect-regex"
	// HTTPRewrite changes the path that tasks see by regular expressions.
	HTTPRewrite = "mesh.http.rewrite"
	// HTTPAddPrefix is put before the path that tasks see.
	HTTPAddPrefix = "mesh.http.add-prefix"
	// HTTPRequestHeader sets a header of all requests. A dot and the header's name follow it.
	HTTPRequestHeader = "mesh.http.request-header"
	// HTTPRemoveRequestHeaders lists headers that tasks do not get.
	HTTPRemoveRequestHeaders = "mesh.http.remove-request-headers"
	// HTTPRemoveHeaders lists response headers that clients do not get.
	HTTPRemoveHeaders = "mesh.http.remove-headers"
	// HTTPUsers lists users with password hashes, in addition to those of HTTPAuth.
	HTTPUsers = "mesh.http.users"
	// HTTPForwardAuth is the service or URL that decides whether a request may pass.
	HTTPForwardAuth = "mesh.http.forward-auth"
	// HTTPForwardAuthHeaders lists the headers that tasks get from the authentication server, and never from clients.
	HTTPForwardAuthHeaders = "mesh.http.forward-auth-headers"
	// HTTPAuthServer is the path at which a service answers for the routes that name it in HTTPForwardAuth.
	HTTPAuthServer = "mesh.http.auth-server"
	// HTTPClientCA is the secret with the authorities whose client certificates are admitted.
	HTTPClientCA = "mesh.http.client-ca"
	// HTTPPublish lists the interfaces and addresses on which a route is served. The default is Publish.
	HTTPPublish = "mesh.http.publish"
	// HTTPTaskCA is the secret with the authorities that sign the certificates of tasks.
	HTTPTaskCA = "mesh.http.task-ca"
	// HTTPTaskName is the server name in the certificates of tasks.
	HTTPTaskName = "mesh.http.task-name"
	// HTTPTaskVerify turns the verification of the certificates of tasks off. Its only other value is on.
	HTTPTaskVerify = "mesh.http.task-verify"

	// Schedule holds the times at which a job runs.
	Schedule = "mesh.schedule"
	// ScheduleTimezone is the time zone of Schedule.
	ScheduleTimezone = "mesh.schedule.timezone"
	// ScheduleConcurrency is what happens when a run is due while the previous one is in progress.
	ScheduleConcurrency = "mesh.schedule.concurrency"
	// ScheduleMissed is whether missed runs are made up for.
	ScheduleMissed = "mesh.schedule.missed"
	// ScheduleHistory is the number of past runs that keep their tasks.
	ScheduleHistory = "mesh.schedule.history"

	// Fence lets at most one copy of each replica run, also while nodes are cut off. Its values are true and false.
	Fence = "mesh.fence"

	// History is the maximum age of ended tasks.
	History = "mesh.history"
	// Reload is the signal that running tasks get with new data of their secrets and configs, instead of being replaced.
	Reload = "mesh.reload"
	// Rebalance moves tasks to emptier nodes. Its only value is auto.
	Rebalance = "mesh.rebalance"
	// Volume is how the tasks use their volumes. As a label of the swarm, it is the default.
	Volume = "mesh.volume"
	// VolumeMove says whether volumes follow a task that has to leave its node. As a label of the swarm, it is the default.
	VolumeMove = "mesh.volume.move"
	// VolumeRate limits the bytes per second with which volumes are copied. As a label of the swarm, it is the default.
	VolumeRate = "mesh.volume.rate"
	// VolumeKeep is how long the old copy stays after a move. As a label of the swarm, it is the default.
	VolumeKeep = "mesh.volume.keep"
	// Backup is the schedule on which the volumes are backed up.
	Backup = "mesh.backup"
	// BackupKeep says which backups are kept.
	BackupKeep = "mesh.backup.keep"
	// BackupBefore is a command that runs in the task before a backup.
	BackupBefore = "mesh.backup.before"
	// BackupMode says whether the task is paused or stopped for the last pass of a backup.
	BackupMode = "mesh.backup.mode"
	// BackupMaxPause is how long that may take before the backup is given up.
	BackupMaxPause = "mesh.backup.max-pause"
	// BackupMayShrink is "true" if it is normal for the volumes to lose most of their data.
	BackupMayShrink = "mesh.backup.may-shrink"
)

// Labels of containers that request more than Swarm offers. They are not service labels, because a change of them must update the tasks.
const (
	// Privileged runs the tasks privileged, or lists namespaces of the node that they share.
	Privileged = "mesh.privileged"
	// Devices gives the tasks devices of the node.
	Devices = "mesh.devices"
	// Files has the versions of secrets and configs whose data has changed. Managers set it.
	Files = "mesh.files"
	// EngineSocket requests the socket of the engine. By default, tasks that mount /var/run/docker.sock get the socket of meshd.
	EngineSocket = "mesh.engine-socket"
)

// Labels of nodes. Only managers set them.
const (
	// NodeWeight is the share of connections that the node's tasks get, 1 by default.
	NodeWeight = "mesh.weight"
	// MaxAttachments is how many containers of no task the node may have on networks of the cluster.
	MaxAttachments = "mesh.max-attachments"
)

// Labels that meshd adds to those of a node's engine.
const (
	// Version is the version of meshd on the node.
	Version = "mesh.version"
	// Capability is the highest level of a cluster that this version supports.
	Capability = "mesh.capability"
	// Networks lists the networks in 10.0.0.0/8 in which the machine has addresses, resolvers or routes, with commas between them.
	Networks = "mesh.networks"
	// DiskFull is set while the engine's disk is short of "space" or "inodes". As a label of the node, "ignore" overrides it.
	DiskFull = "mesh.disk-full"
)

// Labels of the swarm.
const (
	// HoldLevel keeps the level of the cluster from rising. Its value says who holds the level.
	HoldLevel = "mesh.hold-level"
	// Encrypt is which networks are encrypted: all, or those that ask for it.
	Encrypt = "mesh.encrypt"
	// MaxTasks is how many tasks all services together may ask for.
	MaxTasks = "mesh.max-tasks"
	// MaxNodes is how many nodes may be listed.
	MaxNodes = "mesh.max-nodes"
	// ACME is the authority that issues certificates for services with HTTPHost: the URL of an ACME directory, internal or off.
	ACME = "mesh.acme"
	// ACMEEmail is the address of the account there.
	ACMEEmail = "mesh.acme.email"
	// ACMERoots are certificates, as PEM, that the directory's own certificate is checked with.
	ACMERoots = "mesh.acme.roots"
	// ACMEBinding is the name of the secret for external account binding.
	ACMEBinding = "mesh.acme.eab"
	// HTTPProxies lists the networks of load balancers and proxies in front of the nodes, which say who a client is.
	HTTPProxies = "mesh.http-proxies"
	// Traefik makes labels of services for Traefik count like those for HTTP: on, all to include those without traefik.enable, or off.
	Traefik = "mesh.traefik"
)

// Directory marks a volume that stands for a directory of a Compose project. Its value is the relative path.
const Directory = "mesh.directory"
