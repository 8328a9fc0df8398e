// Package lab runs a cluster of complete nodes on one machine. Each node has its own address,
// Docker Engine and meshd, as processes that could run unchanged on separate machines. Users try
// a cluster on a laptop with it (meshctl lab), and the end-to-end tests use it.
//
// # Nodes
//
// A node consists of the processes below its init, which is pid 1 of the node's pid namespace and
// also owns its mount and uts namespaces. Init is this program, executed again (Reexec). It
// mounts a separate /run, because plugin sockets, containerd's socket and network namespaces have
// fixed names there. Then it handles requests on init.sock: start a daemon, send a signal, return
// the status. When init ends for any reason, the kernel kills all processes of the node:
// containers, shims, engine and meshd. Kill uses this to simulate a power failure.
//
// The network namespaces have names (/run/netns/<lab>-<node>), so `ip netns` shows them:
//
//	<lab>-node1  eth0 198.18.n.1 ──┐
//	<lab>-node2  eth0 198.18.n.2 ──┤ br0, 198.18.n.254, in <lab>-hub; ports have the names of the nodes
//	<lab>-client eth0 198.18.n.200 ┘
//
// Each machine also has an IPv6 address in fd6d:6573:6800:<12 or 13><n>::/64 with the same last
// byte (::c8 for the client). With IPv6Only, it has no IPv4 address.
//
// Nothing is added to the machine's own network namespace. The hub rejects packets that leave the
// lab, so that connections to the outside fail immediately, without a timeout. The engines can
// use registries without TLS on the lab's own subnet. With Options.Internet, the hub passes IPv4 to a
// gateway instead, which is a process of the machine.
//
// # Files
//
//	/run/meshd/<lab>/<node>/         {meshd,docker,containerd,init}.{sock,log}; the same path inside the node
//	/var/lib/meshd-lab/<lab>/<node>/ docker/ containerd/ (the engine's data), meshd/ (the state directory); kept by Kill and Stop
//	/var/lib/meshd-lab/<lab>/lab.json description of the lab, written before anything else is created
//	cgroup /meshd-<lab>/<node>       the node's containers, in every hierarchy
//
// # Cleaning up
//
// All names are derived from the lab's name and the list of nodes, and lab.json is written first.
// So Down only needs lab.json, and works after a crash at any point. A process belongs to the lab
// if its network namespace is one of the lab's, or if it is a recorded init or gateway with
// the recorded start time. No other process is ever killed.
package lab
