package label

var (
	containers = section{"containers", OnTask}
	volumes    = section{"volumes", OnVolume}
	nodes      = section{"nodes", OnNode}
	engines    = section{"engines", OnEngine}
	cluster    = section{"cluster", OnCluster}
)

// Labels of containers. They are not labels of the service, because a change of them must replace the tasks.
var (
	Privileged = containers.declare("mesh.privileged", "=true",
		Label{Parser: "placement", spelling: &spelling{on: "true", off: "false", goBool: true, list: true}},
		"Runs privileged containers. Also takes namespaces to share with the node: `cgroup,ipc,pid,userns,uts`. Needs `meshd --allow-privileged`.")
	Devices = containers.declare("mesh.devices", "=/dev/fuse:/dev/fuse:rwm", Label{Parser: "placement"},
		"Lists devices, CDI names or GPUs (`gpus=all`, `gpus=2` or `gpu=0 gpu=2`, then optionally `driver=`, `capability=`, `option=`). Needs `--allow-privileged`, and a constraint if nodes differ.")
	EngineSocket = containers.declare("mesh.engine-socket", "=true", Label{Parser: "placement", spelling: goBool},
		"A mount of `/var/run/docker.sock` gets the engine's socket, not meshd's.")
	API = containers.declare("mesh.api", "=viewer", Label{Parser: "placement"},
		"A mount of `/var/run/docker.sock` gets only this role. In a stack that has ever had its own deployer, it covers only that stack.")
	Files  = containers.declare("mesh.files", "", Label{}, "meshd records the versions of changed secrets and configs here.")
	OneOff = containers.declare("mesh.one-off", "", Label{}, // The value is the first size of the terminal, such as 80x24, or 0x0.
		"meshd sets it on one-off commands.")
	Role      = containers.declare("mesh.role", "", Label{}, "The API shows it on running tasks with `mesh.primary`: `primary` or `replica`.")
	RoleCheck = containers.declare("mesh.role.check", "", Label{}, "The same for the reason why a task fails that check.")
)

// Labels of volumes.
var (
	Directory = volumes.declare("mesh.directory", "=./data", Label{},
		"Marks a volume that stands for a Compose project's directory. `compose down -v` keeps it.")
)

// Labels of nodes. Only managers set them.
var (
	NodeWeight = nodes.declare("mesh.weight", "=4", Label{Parser: "plan"},
		"The weight of the node's tasks (default 1). `mesh.lb.weight` overrides it.")
	MaxAttachments = nodes.declare("mesh.max-attachments", "=5000", Label{Parser: "protocol"},
		"Limits standalone containers on the cluster's networks.")
	SSH      = nodes.declare("mesh.ssh", "=admin@node2.example.com", Label{Valid: validSSH}, "Where `meshctl node upgrade` logs in.")
	FormerID = nodes.declare("mesh.former-id", "=ID", Label{Valid: validID},
		"The node's ID in Docker Swarm. Constraints and commands still accept it.")
	DiskFull = nodes.declare("mesh.disk-full", "=ignore", Label{Check: oneOf("ignore")}, "The node gets tasks despite a full disk.")
)

// Labels that meshd adds to those of a node's engine.
var (
	_                 = engines.declare(DiskFull, "", Label{}, "What the disk is short of: `space` or `inodes`.")
	Networks          = engines.declare("mesh.networks", "", Label{}, "The parts of `10.0.0.0/8` that the machine uses.")
	Version           = engines.declare("mesh.version", "", Label{}, "The version of meshd.")
	Capability        = engines.declare("mesh.capability", "", Label{}, "The highest cluster level that it supports.")
	AllowPrivileged   = engines.declare("mesh.allow-privileged", "", Label{}, "Whether it runs with `--allow-privileged`.")
	CredentialHelpers = engines.declare("mesh.credential-helpers", "", Label{}, "The registries of its `--credential-helper` flags.")
)

// Labels of the cluster.
var (
	HoldLevel = cluster.declare("mesh.hold-level", "", Label{}, // The value says who holds the level.
		"Keeps the level from rising (`meshctl swarm level --hold`).")
	Encrypt = cluster.declare("mesh.encrypt", "=all", Label{Check: emptyOr("all", "opt-in")},
		"Encrypts all networks, also in trusted subnets (`meshctl swarm init`).")
	Trusted = cluster.declare("mesh.trusted-subnets", "=10.0.0.0/24", Label{Check: checkTrusted},
		"Two nodes in one of these subnets do not encrypt their traffic. Also takes `none`.")
	MaxTasks = cluster.declare("mesh.max-tasks", "=300000", Label{Parser: "limits"}, "Limits the number of tasks.")
	MaxNodes = cluster.declare("mesh.max-nodes", "=20000", Label{Parser: "limits"}, "Limits the number of nodes.")
	ACME     = cluster.declare("mesh.acme", "=internal", Label{Parser: "spec", allNodes: true, spelling: &spelling{off: "off"}},
		"The certificate authority: an ACME URL, `internal` or `off`.")
	ACMEEmail   = cluster.declare("mesh.acme.email", "=ops@example.com", Label{Valid: validEmail, allNodes: true}, "Your account there.")
	ACMERoots   = cluster.declare("mesh.acme.roots", "=PEM", Label{Parser: "spec", allNodes: true}, "The certificates that verify that URL.")
	ACMEBinding = cluster.declare("mesh.acme.eab", "=SECRET", Label{Parser: "spec", allNodes: true}, "The external account binding.")
	HTTPProxies = cluster.declare("mesh.http-proxies", "=192.0.2.0/24", Label{Parser: "route", allNodes: true},
		"Proxies that are trusted to report client addresses.")
	Traefik = cluster.declare("mesh.traefik", "=on", Label{Check: switchOr("", "all"), spelling: onOff},
		"`on` or `all` translates Traefik's labels into `mesh.http.traefik-` routes.")
	PolicyOfStack = cluster.declare("mesh.policy.stack.", "shop=deny", Label{Parser: "netpolicy"},
		"A stack's default `mesh.policy` (`meshctl policy default --stack`). It outlasts `stack rm`.")
	Restricted = cluster.declare("mesh.policy.restricted", "=192.0.2.0/24", Label{Parser: "netpolicy"},
		"Tasks reach these ranges only if `mesh.allow.to` has a range within them (`meshctl policy restrict`).")
	Metadata = cluster.declare("mesh.policy.metadata", "="+MetadataOpen,
		Label{Check: oneOf(MetadataRestricted, MetadataOpen)},
		"`restricted` (default) keeps tasks from the metadata services of clouds, unless `mesh.allow.to` has the address.")
	OldPorts = cluster.declare("mesh.policy.old-ports", "="+ClosePorts, Label{Check: oneOf(KeepPorts, ClosePorts), allNodes: true},
		"Whether the ports that were published before level 5 still pass the nodes' firewalls: `keep` or `close`.")
	LogLimit = cluster.declare("mesh.log-limit", "="+DefaultLogLimit,
		Label{Check: checkLogLimit, spelling: &spelling{on: DefaultLogLimit, off: "off", amount: true}},
		"Limits the log of each new task that has no other limit. Also takes `off`.")
	_ = cluster.declare(FormerID, "=ID", Label{Valid: validID},
		"The ID of the Docker swarm that was imported. Docker's API shows it as the cluster's.")
	BackupPassword = cluster.declare("mesh.backup-password", "", Label{Check: oneOf(Saved, Unsaved)},
		"meshd records here whether a user has the password of the volumes' backups.")
)

// Values of BackupPassword. It is missing if an earlier version has set the target.
const Saved, Unsaved = "saved", "unsaved"

// Values of Metadata.
const MetadataRestricted, MetadataOpen = "restricted", "open"

// Values of OldPorts.
const KeepPorts, ClosePorts = "keep", "close"
