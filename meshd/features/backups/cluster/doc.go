// Package cluster writes and reads cluster backups. A backup holds all replicated state, including the CA key, the join tokens, the unlock
// key, secrets and the gossip keys. It contains no private keys of nodes.
//
// [Write] and [Read] implement the format, and [Encrypt] and [Decrypt] wrap them. On the leader, [Schedules] writes periodic backups to a
// folder or an object store, and removes old ones.
//
// # Format
//
// A backup has these parts:
//
//	meshd backup 4\n     the format's name and version, which is the level of the cluster (store.Level)
//	a gzip stream of     (RFC 1952; its checksum detects damage)
//	  Info \n            in JSON
//	  a snapshot         of orchestrator/store, as managers have them on disk
//
// Nothing follows the gzip stream. Files are encrypted as a whole with age (https://age-encryption.org/v1), which also detects tampering.
// `age --decrypt` turns an encrypted backup into an unencrypted one, and both can be restored.
//
// Every release must read the backups of all earlier releases. testdata and test/suites/compat have files of earlier formats. A change that
// older releases would misread needs a new level. New fields in Info or in objects do not.
package cluster
