// Package consensus replicates the store between managers with raft. It is the only package that
// imports hashicorp/raft.
//
// A proposal is a log entry that contains a random ID and an encoded store.Batch. Any manager may
// propose. A follower forwards the entry to the leader (POST /v1/propose) and returns after its
// own store has applied it, so that clients can read their own writes.
//
// Each proposal is applied exactly once. When a leader fails or a connection breaks, the proposer
// does not know whether the entry was appended. It may send the entry again, because each replica
// stores the outcomes of recent proposals by ID, as part of the replicated state, and applies each
// ID only once. So proposals are retried until their context ends.
//
// Transactions are serializable. The leader appends a batch only if nothing that its transaction has read has been
// written since (sequencer.go).
//
// For a consistent read, Barrier gets a read index from the leader. The leader takes its commit
// index, confirms with a round of heartbeats that it is still the leader, and answers. The caller
// waits until its own store has reached that index. A new leader first commits a barrier entry of
// its own term, because until then its commit index may be behind that of its predecessor.
//
// Apply never skips an entry. An entry or snapshot that cannot be decoded halts the replica
// (Config.Fatal), because it would otherwise diverge from the others. So the leader decodes each
// entry before it appends it. An error of the store does not halt a replica, because it is the same
// on every replica and is returned to the proposer.
//
// Log entries, snapshots and raft's votes are encrypted on disk with XChaCha20-Poly1305. The keys
// are in a certs.Vault. When it has a new key, Reencrypt replaces all data encrypted with the old
// one while raft keeps running (reencrypt.go). Open reads all data, because raft and bbolt
// silently fall back to older data if the newest is damaged (damage.go). A manager whose disk is
// not writable, or hangs, leaves the work to the others and waits (health.go). DESIGN.md lists the faults of hashicorp/raft, and their
// remedies.
//
// A follower starts an election after 600 to 1200 ms without heartbeats, so there is a new leader about one second
// after the old one fails. The leader sends ten heartbeats per 600 ms, from goroutines that do not use the disk. Busy
// CPUs delay them by tens of milliseconds. Thousands of sessions can delay them past the timeouts. A node that does
// lose contact first asks whether it would win an election (pre-vote). It would not while the others receive
// heartbeats, so a stalled node does not depose the leader.
//
//	GOROUTINE     OWNS                          ENDS WITH
//	raft's own    log, term, FSM calls          Close
//	Node.receive  requests of peers to raft     Close
//	Node.watch    the term, subscriptions       Close
//	Node.observe  the set of unreachable peers  Close
//	Node.compact  snapshots of a large log      Close
//	Node.spawn    one call to the leader        Close waits
package consensus
