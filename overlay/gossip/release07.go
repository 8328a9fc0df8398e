package gossip

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// watchingMeta is the metadata of a running node. Release 0.7 assumes that a node without it watches nobody, and probes further nodes
// in its place.
const watchingMeta = "watching"
