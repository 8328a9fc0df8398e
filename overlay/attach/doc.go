// Package attach lets Docker Engine attach containers to overlay networks. It is a remote network driver: JSON
// over HTTP on a unix socket in the engine's plugin directory (docs.docker.com/engine/extend/plugins_network;
// the calls are described in libnetwork's docs/remote.md).
//
// CreateEndpoint has the container's address. Join must return the name of an interface in the node's
// namespace. The engine moves it into the container, renames it, and sets address, MAC and default route. The
// container's namespace may not exist yet at Join.
//
// The engine does not say the following, or says it only once:
//   - which network of the cluster a network is: options mesh.network, mesh.vni and
//     mesh.mesh, given when the network is created. The engine never repeats
//     CreateNetwork, so networks are stored in a file in Config.Dir.
//   - which task a container is: DriverOpts mesh.task of its endpoint.
//   - with live-restore, anything at all after a restart of either side. What is
//     attached is known from the interfaces themselves (package overlay).
//
// This package must not call the engine's API. While the engine starts it waits for the driver, which would
// wait for the engine.
//
// The engine sets up every network of a task. Adding mesh0 without it would start tasks 2 to 15 % faster, but "docker stats" and "docker
// inspect" would omit that interface, and "docker network connect" to a bridge would fail. Namespaces are not prepared in advance either:
// the engine would treat their containers as those of the network "host", without addresses, statistics or net.* sysctls.
package attach
