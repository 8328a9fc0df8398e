// Package nat balances virtual IPs and published ports with the network address translation of nftables, on nodes without
// eBPF. It needs root. The cost of a connection does not depend on the number of services.
//
// # Balancing connections
//
// [New] returns a [Balancer] for the caller's network namespace. [Balancer.Set] applies an [ipvs.State] in one
// transaction, and connections keep their backend as long as it exists. An [ipvs.Reconciler] also restores the rules if
// another program removes them:
//
//	balancer := ipvs.NewReconciler(nat.New(), ipvs.ReconcilerConfig{})
//	defer balancer.Close()
//	if err := balancer.Set(state); err != nil {
//		return err
//	}
//	return balancer.Run(ctx)
//
// The example of package ipvs publishes a port in this way. The rules are in the nftables tables [Table] and [EntryTable],
// and stay in the kernel after the process has ended.
//
// # Limits compared to eBPF
//
//   - There are no counters for services, and no list of connections.
//   - LeastConn and Random2 choose at random.
//   - Affinity and Maglev use the client's address. Clients may get another backend when backends are added or removed.
//   - Maglev with another table than ipvs.DefaultTable chooses at random.
//   - Answers always return through the entry node (no direct server return).
//   - Failing backends are not detected, so none is ejected.
//   - Published ports do not answer on 127.0.0.1.
//   - The host's rules for forwarding (FORWARD) apply to published ports, not those for its own ports (INPUT).
//   - Idle connections end with their entry in connection tracking, after nf_conntrack_tcp_timeout_established: five days by default.
package nat
