package nodeinfo

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// featuresFor07 are the features that every node has. A manager of release 0.7 keeps tasks from a node that does not list them, and may
// shut down those that run there. It also reads placement.AllPlugins, which stays.
var featuresFor07 = []string{"compose", "local-networks", "primaries", "routing", "time-limits"}
