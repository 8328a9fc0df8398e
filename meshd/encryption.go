package meshd

import "github.com/meshd/meshd/overlay/wireguard"

// WireGuardCommand is the first argument with which meshd starts itself as the process of a WireGuard device, on kernels without
// WireGuard. It is for internal use.
const WireGuardCommand = wireguard.HelperCommand

// ServeWireGuard runs that process. args are the arguments after WireGuardCommand.
func ServeWireGuard(args []string) error { return wireguard.Serve(args) }
