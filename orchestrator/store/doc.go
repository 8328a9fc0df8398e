// Package store is the replicated state machine of the control plane. It contains the
// objects of the cluster, their indexes, and an ordered stream of changes.
//
// This package is internal to meshd. Other modules should not import it.
//
// The objects embed Docker's API types and add fields of their own. Stored objects are
// immutable. To change one, copy it, change the copy and propose it.
//
// A caller reads a view and collects changes in a Tx. Each change contains the version of
// the object that it is based on (Transact). A Proposer replicates the changes as one
// Batch, and every manager calls Apply with the same batches in the same order. Apply is
// total and deterministic: if a base version is outdated or a name already exists, every
// replica rejects the whole batch with the same error. Watchers receive the changes in the
// order of the commits.
//
// One table declares the kinds of objects (kinds.go). A kind may be stored once the cluster has
// reached its level (level.go).
//
// Updates in the log contain only the changed fields (patch.go), encoded in CBOR (codec.go).
//
// | state            | owner                                    |
// |------------------|------------------------------------------|
// | tables, indexes  | Store.mu; written only by Apply, Restore |
// | watchers         | Store.mu                                 |
package store
