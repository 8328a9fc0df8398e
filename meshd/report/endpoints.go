package report

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

// The endpoints for the cluster and its nodes.
var (
	// GetLevel returns the level of the cluster, and what keeps it from rising.
	GetLevel = endpoint.Get[ClusterLevel]("/mesh/level", access.View, endpoint.Manager)
	// RotateKeys starts a rotation of the WireGuard keys of all nodes. With the parameter every, it sets the lifetime of the keys instead.
	RotateKeys = endpoint.Post[endpoint.None, endpoint.None]("/mesh/keys/rotate", access.Administer, endpoint.Manager).
			WithStatus(http.StatusNoContent)
	// Reconnect succeeds when the node is connected to its cluster.
	Reconnect = endpoint.Post[ReconnectRequest, endpoint.None]("/mesh/reconnect", access.Administer, endpoint.Local)
	// ShutDown stops the tasks of the node. It responds when all have stopped.
	ShutDown = endpoint.Post[endpoint.None, endpoint.None]("/mesh/shutdown", access.Administer, endpoint.Local).
			WithStatus(http.StatusNoContent)
	// AllowNodes opens the node's firewall for machines that are about to join. Each parameter address names one.
	AllowNodes = endpoint.Post[endpoint.None, endpoint.None]("/mesh/firewall/allow", access.Administer, endpoint.Local).
			WithStatus(http.StatusNoContent)
)

// The endpoints for networks and the data plane.
var (
	// EncryptNetwork adds the option "encrypted" to a network, which may have tasks.
	EncryptNetwork = endpoint.Post[EncryptRequest, endpoint.None]("/mesh/networks/encrypt", access.Administer, endpoint.Manager)
	// CheckNode compares the desired state of a node's data plane with its kernel.
	CheckNode = endpoint.Get[Check](NetPath+"check", access.ViewAll, endpoint.Forwarded)
	// CheckNodes is CheckNode for all nodes. A worker checks only itself.
	CheckNodes = endpoint.Get[Checks](NetPath+"checks", access.ViewAll, endpoint.Local)
	// ListFlows lists the connections that a node balances. The parameter service selects one service, and all adds closed connections.
	ListFlows = endpoint.Get[[]Flow](NetPath+"flows", access.ViewAll, endpoint.Forwarded)
	// ListPeers lists the paths from a node to the others.
	ListPeers = endpoint.Get[[]Peer](NetPath+"peers", access.ViewAll, endpoint.Forwarded)
	// TracePacket follows a packet from a container of a node. The parameters from and to are required.
	TracePacket = endpoint.Get[Trace](NetPath+"trace", access.ViewAll, endpoint.Forwarded)
)

// The endpoints for problems, the doctor and bug reports.
var (
	// ListProblems lists what is wrong; see Problems. The parameter stack selects what affects one stack.
	ListProblems = endpoint.Get[[]OpenProblem]("/mesh/problems", access.View, endpoint.Unsynced)
	// SilenceProblem silences the problem with an ID, which may be shortened.
	SilenceProblem = endpoint.Post[SilenceRequest, Silence]("/mesh/problems/*/silence", access.Operate, endpoint.Manager)
	// UnsilenceProblem ends a silence.
	UnsilenceProblem = endpoint.Post[endpoint.None, endpoint.None]("/mesh/problems/*/unsilence", access.Operate, endpoint.Manager)
	// Diagnose examines all nodes. A worker examines only itself. With the parameter try-all, every node starts a test container.
	Diagnose = endpoint.Get[Diagnosis]("/mesh/doctor", access.Administer, endpoint.Local)
	// TryContainer tests the network from inside a container on a node.
	TryContainer = endpoint.Get[[]Finding](NetPath+"try", access.Administer, endpoint.PerNode)
	// GetBundle returns the cluster's part of a bug report, or with the parameter node the part of the node with that ID.
	GetBundle = endpoint.Get[Bundle]("/mesh/bundle", access.Administer, endpoint.Local)
	// GetNodeBundle returns a node's own part of a bug report.
	GetNodeBundle = endpoint.Get[Bundle](NetPath+"bundle", access.Administer, endpoint.PerNode)
)

// The endpoints for tasks, secrets and configs.
var (
	// ExplainTask says why a task is in its state.
	ExplainTask = endpoint.Get[Explanation]("/mesh/tasks/*/explain", access.View, endpoint.Manager)
	// SearchLogs streams the logs of a stack or of services, as one LogLine per line. Its parameters are stack, service (may be repeated),
	// task (a whole ID), since and until (seconds since 1970), grep (a regular expression), tail (per task) and follow.
	SearchLogs = endpoint.Get[endpoint.Stream]("/mesh/logs", access.View, endpoint.Unlimited)
	// UpdateSecretData changes the data of a secret, and updates the services that use it.
	UpdateSecretData = endpoint.Post[NewData, DataUpdate]("/mesh/secrets/*/data", access.Deploy, endpoint.Manager)
	// UpdateConfigData is UpdateSecretData for a config.
	UpdateConfigData = endpoint.Post[NewData, DataUpdate]("/mesh/configs/*/data", access.Deploy, endpoint.Manager)
)

// The endpoints for one-off commands.
var (
	// Run creates the task of a command from a service, and streams one RunStatus per line. Closing the response removes the task.
	Run = endpoint.Post[RunRequest, endpoint.Stream]("/mesh/services/*/run", access.Deploy, endpoint.Unlimited)
	// RunTemplate is Run for a request with a Template.
	RunTemplate = endpoint.Post[RunRequest, endpoint.Stream]("/mesh/services/*/run-template", access.Deploy, endpoint.Unlimited)
	// StartRun starts the command of the task with an ID. The client attaches first.
	StartRun = endpoint.Post[endpoint.None, endpoint.None]("/mesh/runs/*/start", access.Deploy, endpoint.Manager)
	// RenewRun renews the lease of the task with an ID.
	RenewRun = endpoint.Post[endpoint.None, endpoint.None]("/mesh/runs/*/renew", access.Deploy, endpoint.Manager)
)

// The endpoints for stacks. DraftsPath describes the requests inside a draft.
var (
	// CreateDraft creates a draft for the deploy of a stack.
	CreateDraft = endpoint.Post[DraftRequest, Draft](DraftsPath+"create", access.Deploy, endpoint.Manager).WithStatus(http.StatusCreated)
	// RemoveDraft ends a draft without storing it.
	RemoveDraft = endpoint.Delete[endpoint.None](DraftsPath+"*", access.Deploy, endpoint.Local)
	// CheckStack tells a restricted user all that a deploy lacks. It changes nothing.
	CheckStack = endpoint.Post[StackCheck, StackChecked]("/mesh/stacks/*/check", access.Deploy, endpoint.Manager)
	// ListDeploys returns the history of a stack. The parameter diff is the number of the deploy whose Diff is wanted.
	ListDeploys = endpoint.Get[[]Deploy]("/mesh/stacks/*/history", access.View, endpoint.Manager)
	// RollBackStack returns a stack to an earlier deploy.
	RollBackStack = endpoint.Post[RollbackRequest, Rollback]("/mesh/stacks/*/rollback", access.Operate, endpoint.Manager)
	// GetOrigin returns where a stack comes from, as long as it has a service or a volume.
	GetOrigin = endpoint.Get[Origin]("/mesh/stacks/*/origin", access.Deploy, endpoint.Manager)
	// SetOrigin records where a stack comes from.
	SetOrigin = endpoint.Post[Origin, Origin]("/mesh/stacks/*/origin", access.Deploy, endpoint.Manager)
)
