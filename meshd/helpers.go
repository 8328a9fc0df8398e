package meshd

import (
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/features/backups/snapshots"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/fence/guard"
	"github.com/meshd/meshd/overlay/multicast"
	"github.com/meshd/meshd/overlay/vpn"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Helpers returns the processes that outlive the daemon or run in its containers, by their first argument. The daemon starts its own
// program for them, whose main function must call the helper with the remaining arguments.
func Helpers() map[string]func(args []string) error {
	return map[string]func([]string) error{
		wireguard.HelperCommand: wireguard.Serve, sockets.KeeperCommand: sockets.Keep, doctor.InsideCommand: doctor.Inside,
		DockerSocketCommand: ServeDockerSocket, guard.Command: guard.Serve, HoldCommand: Hold,
		snapshots.Command: snapshots.Serve, multicast.Command: multicast.Serve, vpn.Command: vpn.Hold, standby.Command: standby.Serve,
		witness.Command: witness.Serve,
	}
}
