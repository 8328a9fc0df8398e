package report

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// upgradeForUserChain begins the advice for a node that ignores DOCKER-USER, as one of release 0.7 may do by default.
const upgradeForUserChain = "if the node runs meshd 0.7, upgrade it. Otherwise "
