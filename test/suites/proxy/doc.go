// Package proxy compares the HTTP proxy with a direct connection.
//
// Each test sends the same traffic to the same server in three ways: directly, as a call to a port with the label mesh.protocol, and by
// host name. Both ends must see the same, except for the differences that docs/requests.md lists. TestExchanges generates raw exchanges,
// and the other tests use real servers and clients, which make tools unpacks below build/proxy.
//
// The tests run bin/meshd-http in a network namespace of their own, with the rules that a calling container has. The flag -proxy names
// another build.
package proxy
