// Package certs contains the cluster's certificate authority, the certificates of its
// nodes, the join tokens, and the keys that encrypt the data of managers.
//
// A cluster has one root certificate (by default ECDSA P-256, self-signed). The certificate of a
// node contains its ID (CN), its role (OU) and the ID of the cluster (O). All connections
// between nodes use TLS 1.3, and both sides check all three values. A machine that joins
// does not know the root yet, but its token contains the digest of the root. The server
// presents its chain with the root, and the client compares the digest during the
// handshake, before it sends any data.
//
// When the root is replaced, the current root cross-signs the key of the next one. Nodes
// that only know the current root therefore trust certificates of the next one.
//
// | state                          | owner                          |
// |--------------------------------|--------------------------------|
// | key, certificate, root on disk | Keeper.mu (Replace, Keep)      |
// | the same in memory             | atomic pointer, replaced whole |
// | data keys and their lock       | Vault.mu (Lock, DropOldKeys)   |
// | data keys in memory            | atomic pointer, replaced whole |
package certs
