// Package wireguard manages this node's WireGuard keys and the devices that encrypt packets between nodes.
//
// Package overlay does this for encrypted networks and encrypted peers. A program that uses overlay needs only two
// things from here: [PublicKey], which it passes from each node to the peers, and the helper process.
//
// # The helper process
//
// If the kernel has no WireGuard, [Start] runs the program's own executable again, as a process that serves one device
// with wireguard-go. That process survives a restart of the program. The main function must begin like this:
//
//	if len(os.Args) > 1 && os.Args[1] == wireguard.HelperCommand {
//		if err := wireguard.Serve(os.Args[2:]); err != nil {
//			log.Fatal(err)
//		}
//		return
//	}
//
// # Keys and their rotation
//
// Keys are numbered by epochs, which the cluster's managers count. Each key has its own device ([DeviceName]), and packets
// travel between devices of the same epoch. [OpenKeyring] reads a node's keys. A rotation needs no common moment:
//
//  1. [Keyring.Follow] creates the key of the next epoch. The node now has two keys and two devices, and announces
//     [Keyring.Public] to its peers.
//  2. Each pair of nodes switches when a handshake has shown that both have the new key.
//  3. A node that has switched announces only its new key. It keeps the former device until its peers have done the same,
//     and then calls [Keyring.Retire].
//
// # Configuring devices
//
// [Keyring.Devices] returns a [Device] for each key. Add its peers, and apply it with [Client.Put] to a device that exists
// and is up. A [Client] configures the kernel's devices and those of wireguard-go alike. List the addresses of each peer's
// containers in Peer.Allowed: the device accepts no other source addresses from that peer.
package wireguard
