package firewall

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// formerMarkIn is the name that release 0.7 has for markIn. It is a keyword of nft, which refuses a saved ruleset with such a chain.
const formerMarkIn = "mark"

// formerCallComment is the callComment of release 0.7, whose rule matches another mark.
const formerCallComment = "meshd-published"
