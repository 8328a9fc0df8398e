package store

// This file has what a peer of release 0.8 still needs. Release 0.10 deletes it.

// pairsFor08 is the value of protocol.Encryption.Pairs. Without it, a node of release 0.8 does not begin to encrypt.
const pairsFor08 = true
