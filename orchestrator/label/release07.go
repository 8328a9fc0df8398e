package label

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

// IsHTTPGuard reports whether a manager of 0.7 has added a label, to keep the proxy of 0.2 from serving the route.
func IsHTTPGuard(l, value string) bool {
	return l == HTTPHeader && value == "this service needs a newer meshd on this node"
}
