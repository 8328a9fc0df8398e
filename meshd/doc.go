// Package meshd implements the daemon of one node. It connects the control plane and the data plane.
//
// # Running a node
//
// [Run] runs the node until its context ends. It needs root and a Docker Engine. The daemon starts its own executable
// again for helper processes, so the main function must first serve the [Helpers]:
//
//	if len(os.Args) > 1 {
//		if helper := meshd.Helpers()[os.Args[1]]; helper != nil {
//			if err := helper(os.Args[2:]); err != nil {
//				log.Fatal(err)
//			}
//			return
//		}
//	}
//	err := meshd.Run(ctx, meshd.Config{
//		StateDir:  meshd.DefaultStateDir,
//		RunDir:    meshd.DefaultRunDir,
//		Socket:    meshd.DefaultSocket,
//		PluginDir: meshd.DefaultPluginDir,
//		Engine:    "/var/run/docker.sock",
//		Logger:    slog.Default(),
//	})
//
// Control the node through Docker's API on Config.Socket, with any Docker client. That includes creating or joining a
// swarm. Until then, no port is open for other nodes.
//
// Containers, pinned eBPF programs and links keep working after Run has returned, and a standby process resolves the
// containers' names.
//
// # Other types
//
// [OpenStandalone] opens a manager without an engine or a data plane, for simulated clusters.
package meshd
