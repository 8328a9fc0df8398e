// Package attach lets Docker Engine attach containers to overlay networks. It is a remote network driver, as described in
// https://docs.docker.com/engine/extend/plugins_network.
//
// # Running the driver
//
// [New] opens a socket in the engine's plugin directory, and [Driver.Run] serves it. The socket's name is the name of the
// driver. Here, node is an [overlay.Overlay]:
//
//	driver, err := attach.New(attach.Config{
//		Socket:  "/run/docker/plugins/example.sock",
//		Overlay: node,
//		Dir:     "/var/lib/example/driver",
//	})
//	if err != nil {
//		return err
//	}
//	return driver.Run(ctx, nil)
//
// Start the driver before you call the engine's API. An engine that is starting waits for its drivers, and does not answer
// until then. Keep Config.Dir as long as the engine has networks of this driver, since the engine describes each network
// only once.
//
// # Creating networks
//
// Options tell the driver which overlay network an engine's network stands for. Package overlay/attach/netopt has their
// names. The ID and the VNI are those of an [overlay.Network] in the node's state:
//
//	docker network create --driver example --subnet 10.0.1.0/24 \
//		--opt mesh.network=front --opt mesh.vni=4097 front
//
// Each engine assigns addresses without knowing the other nodes. Choose the address of each container yourself, so that
// it is unique on the network.
//
// # Connecting from a container
//
// [Driver.DialFrom] opens a connection from a container's network namespace, and [Driver.DialEngineResolver] one to the
// engine's DNS server there. Package dns can forward queries through both. [OpenDialer] does the same after the driver
// has ended.
package attach
