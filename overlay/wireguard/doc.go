// Package wireguard manages this node's WireGuard keys and the devices that encrypt packets between nodes.
//
// Each key has its own device (DeviceName). Keys are numbered by epochs, which the managers count, and packets
// travel between devices of the same epoch. During a rotation a node has two keys and two devices. Each pair
// of nodes switches when a handshake has shown that both have the new key.
//
// If the kernel has no WireGuard, a device is a TUN device of wireguard-go. It belongs to a separate process
// (helper.go), which survives a restart of this one. Both kinds are configured with wgctrl.
//
// A peer's AllowedIPs are the addresses of its containers, so that no node can send with another node's
// addresses. They are changed one by one, because replacing the list would leave the peer without addresses
// for a moment.
//
// Keys change without a common moment. Two nodes switch to the next epoch when a handshake shows that both have it. A node that
// has switched announces only its new key, and keeps the former device until its peers have done the same.
package wireguard
