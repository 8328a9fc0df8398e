package meshd

import (
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/volumes/backups/pause"
	"github.com/meshd/meshd/overlay/multicast"
	"github.com/meshd/meshd/overlay/vpn"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Helpers returns the processes that outlive the daemon or run in its containers, by their first argument. The daemon starts its own
// program for them, whose main function must call the helper with the remaining arguments.
func Helpers() map[string]func(args []string) error {
	return map[string]func([]string) error{
		WireGuardCommand: ServeWireGuard, sockets.KeeperCommand: sockets.Keep, doctor.InsideCommand: doctor.Inside,
		DockerSocketCommand: ServeDockerSocket, GuardCommand: ServeGuard, HoldCommand: Hold,
		pause.Command: pause.Serve, multicast.Command: multicast.Serve, vpn.Command: vpn.Hold, standby.Command: standby.Serve,
		witness.Command: witness.Serve,
	}
}

// WireGuardCommand is the first argument with which meshd starts itself as the process of a WireGuard device, on kernels without
// WireGuard. It is for internal use.
const WireGuardCommand = wireguard.HelperCommand

// ServeWireGuard runs that process. args are the arguments after WireGuardCommand.
func ServeWireGuard(args []string) error { return wireguard.Serve(args) }
