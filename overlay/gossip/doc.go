// Package gossip detects which nodes are currently unreachable. It knows nothing of networks or endpoints, which only
// managers define. This node uses the result for only one purpose. It immediately removes a dead node's endpoints from
// its load balancers and DNS, without asking a manager, and restores them when the node returns.
//
// Each node watches the next two in ID order. The two watchers of a node take turns, so that it is probed twice a second. A probe
// is a TCP handshake that only the peer's kernel notices (watch.go, prober.go). The cost per node does not grow with the cluster.
// If a machine misses a probe, its watcher notifies other nodes. Each of them checks the machine itself, and passes the report on
// if it gets no response either. Probes test the machine, not its daemon, because containers and the kernel data path keep working
// while the daemon restarts or is starved of CPU. Both an accepted and a refused connection count as a response. A machine that
// does not respond for about a second is considered down.
//
// Memberlist (SWIM) tracks membership and carries these reports. It also probes the daemons, at a low rate, and this node
// checks each node that memberlist considers dead. All packets are encrypted (AES-256-GCM) with keys that managers give only to
// members (SetKeys). No port is opened before the first key arrives. The seeds are the nodes that the managers list.
//
// Nodes whose port never accepted a connection from this node count as alive, since a filter or NAT may block the port.
// If most nodes seem dead at once, none are taken out of service. [Gossip.Doubted] only reports them as unresponsive,
// because the fault may be this node's (down.go).
//
// The port also carries direct messages between members, by which they agree on floating addresses (direct.go).
//
// A node that shuts down announces it (Leave), and is considered down although its machine still responds. Any member could forge
// the announcement, so it is accepted only if the node has also closed its TCP port (leaver.go).
//
// Non-members can reach the port, so transport.go limits the resources that unauthenticated senders can use (gate.go has the
// limits). message.go rejects messages that memberlist could not process safely, even from members.
//
//	GOROUTINE           OWNS                                       ENDS
//	Run: loop           the member list, key ring, state of peers  its ctx
//	Run: join           its pauses                                 its ctx
//	Run: spread         its pauses                                 its ctx
//	Run: watch          the probers of watched machines            its ctx
//	Run: post           sending direct messages                    its ctx
//	check, per suspect  its connections                            after checkTime
//	accept, receive     the TCP and the UDP socket                 Shutdown, within Run
//	memberlist's own    probes, streams                            Shutdown, within Run
//
// Gossip.mu is a leaf lock. Memberlist calls delegates under its own locks, so this package's delegates never call back into it.
// They wake the loop, which then reads the member list.
package gossip
