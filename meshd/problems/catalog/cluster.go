package catalog

import (
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Nodes and managers: see docs/operations.md.
const (
	// NoLeader means that the manager that you have asked knows no leader. Nothing can be changed, and the rest of the list is out of
	// date.
	// Remedy: Bring back more than half of the managers. `meshctl doctor` says why they do not respond.
	NoLeader = report.ReasonNoLeader
	// NodeDown means that a node does not respond, was shut down or has left the cluster.
	// Remedy: Check the machine, and `systemctl status meshd` there. Drain it to replace tasks that stay there. If it is gone for good,
	// remove it with `meshctl node rm NODE`.
	NodeDown = "node_down"
	// LinkBroken means that nodes reach the managers, but the network between them drops or damages packets of their tasks.
	// Remedy: Check the routes, firewalls, VPNs and MTUs between them. `meshctl net peers NODE` shows each path.
	LinkBroken = string(store.LinkBroken)
	// ManagerUnreachable means that the leader cannot reach another manager.
	// Remedy: Check `systemctl status meshd` there, and that the other managers reach its control port.
	ManagerUnreachable = "manager_unreachable"
	// DiskUnwritable means that a manager cannot write the cluster's state, because its disk hangs, is full or has failed.
	// Remedy: Check the disk with `df` and `dmesg` there. The manager returns by itself when it can write again.
	DiskUnwritable = string(store.DiskUnwritable)
	// NodeConflict means that a machine is kept out because its name or address conflicts with another node.
	// Remedy: Give it a name and an address of its own, or remove the other node if that is gone.
	NodeConflict = "node_conflict"
	// NodeCloned means that a second machine has the identity of a node, usually as a copy of its disk. The copy runs no tasks.
	// Remedy: Find out which machine has the newer data. Let the other one leave the cluster, and join it as a new node.
	NodeCloned = string(store.NodeCloned)
	// AddressLost means that a node no longer has its IP address, so other nodes cannot reach its tasks.
	// Remedy: Bring the interface back, or run `meshctl swarm reconnect` there with the new address.
	AddressLost = string(store.AddressLost)
	// MachineFault means that a node fails one of the doctor's checks that it repeats, such as that of its firewall.
	// Remedy: Run `meshctl doctor`, which says what to do.
	MachineFault = string(store.MachineFault)
	// EngineSilent means that the Docker Engine of a node does not respond.
	// Remedy: See `systemctl status docker` and `journalctl -u docker` there.
	EngineSilent = string(store.EngineSilent)
	// ProxySilent means that the HTTP proxy of a node does not respond.
	// Remedy: See `journalctl -u meshd` there. If meshd-http hangs, kill it, and meshd starts a new one.
	ProxySilent = string(store.ProxySilent)
	// RenewalOverdue means that a node has not renewed its own certificate in time.
	// Remedy: See `journalctl -u meshd` there. Check its clock, and the external CA if there is one.
	RenewalOverdue = string(store.RenewalOverdue)
	// RootExpires means that the root certificate of the cluster expires within 30 days. After that, nodes refuse each other.
	// Remedy: Run `meshctl swarm ca --rotate` while all nodes are up.
	RootExpires = "root_expires"
	// ManagerCount means that the number of managers is even, which tolerates no more failures than one less, or is above seven.
	// Remedy: Promote or demote nodes until there are three, five or seven managers.
	ManagerCount = "manager_count"
	// SingleManager means that a cluster of three or more nodes has only one manager. If it fails, nothing can be changed.
	// Remedy: Make two more nodes managers with `meshctl node promote NODE NODE`.
	SingleManager = "single_manager"
	// NodeLimit means that the cluster has four fifths or more of the nodes that it allows.
	// Remedy: Remove nodes that are gone, or raise `--max-nodes`. If you do not know the nodes, rotate the join token.
	NodeLimit = "node_limit"
)

// Disk space: see docs/services.md.
const (
	// DiskFull means that a node gets no new tasks because its disk is full.
	// Remedy: Make room or enlarge the disk. `docker system df` on the node shows what takes the space.
	DiskFull = "disk_full"
	// DiskLow means that a disk of a node is almost full.
	// Remedy: Make room or enlarge the disk. The problem names what is largest.
	DiskLow = string(store.DiskLow)
	// InodesLow means that a disk of a node is almost out of inodes, so it will soon take no new files.
	// Remedy: Find the directory with the many small files, and delete them.
	InodesLow = string(store.InodesLow)
	// DiskFilling means that a disk of a node will be full within hours if it keeps filling up.
	// Remedy: Find out what grows. The problem names what is largest.
	DiskFilling = string(store.DiskFilling)
)

// Users and the remote API: see docs/access.md.
const (
	// CredentialExpires means that the credential of a user or a program expires soon, or has expired.
	// Remedy: Create a new one with `meshctl access add`, then remove the old one.
	CredentialExpires = "credential_expires"
	// APIClosed means that a manager cannot open the port of the remote API.
	// Remedy: Free the port there, or choose another one with `meshctl swarm update --api :PORT`.
	APIClosed = string(store.APIClosed)
)

// Labels: see docs/reference.md.
const (
	// LabelIgnored means that a label has no effect, for example because it is misspelt or on the wrong kind of object.
	// Remedy: Correct or remove the label.
	LabelIgnored = "label_ignored"
)

// Upgrades: see docs/upgrades.md.
const (
	// UpgradeUnfinished means that an upgrade has begun and not finished, so new features stay off.
	// Remedy: Finish it with `meshctl node upgrade`, or run `meshctl swarm level --release`.
	UpgradeUnfinished = "upgrade_unfinished"
	// LevelHeld means that a user holds the cluster's level, so nodes can still be downgraded and new features stay off.
	// Remedy: Run `meshctl swarm level --release` when you no longer need the way back.
	LevelHeld = "level_held"
	// LevelBlocked means that the cluster's level cannot rise, usually because a manager is down or has an older meshd. It is
	// only a note for the first hour, which leaves time to upgrade the managers one by one.
	// Remedy: Upgrade, bring back or remove the node that the problem names.
	LevelBlocked = "level_blocked"
	// NodeTooOld means that the cluster refuses a node, because its meshd is more than one release behind. Its containers keep running,
	// but the cluster cannot manage them and may start their replacements.
	// Remedy: Upgrade meshd on the node, and reboot it.
	NodeTooOld = "node_too_old"
)

// Alerts: see docs/alerts.md.
const (
	// ChannelFailing means that alerts cannot be delivered to a channel. meshd keeps trying.
	// Remedy: Check it with `meshctl notify test NAME`, and replace it if its URL has changed.
	ChannelFailing = "channel_failing"
	// TooMany means that there are more problems than the list or a channel holds.
	// Remedy: Solve those that are listed, and the others appear.
	TooMany = "too_many"
)

// Results of deploys, which appear only in alerts: see docs/alerts.md.
const (
	// DeployRolledOut means that all services of a deploy run their new version.
	// Remedy: Nothing needs to be done.
	DeployRolledOut = string(store.RolledOut)
	// DeployFailed means that a deploy has failed.
	// Remedy: Correct the cause and deploy again, or run `meshctl stack rollback STACK`.
	DeployFailed = string(store.Failed)
	// DeployReplaced means that another change has replaced a deploy before its result was known.
	// Remedy: See the later deploy in `meshctl stack history STACK`.
	DeployReplaced = string(store.Replaced)
	// DeployUnfinished means that a deploy has no result after an hour.
	// Remedy: Find out what it waits for with `meshctl stack ps --no-trunc STACK`.
	DeployUnfinished = "unfinished"
)
