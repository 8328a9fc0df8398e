// Package certstest creates real node certificates for tests.
package certstest

import (
	"testing"

	"github.com/meshd/meshd/certs"
)

// Cluster is the cluster ID in all certificates of this package.
const Cluster = "c"

// Keeper issues a node certificate with the default lifetime, stores it in dir, and returns its Keeper.
func Keeper(t testing.TB, ca *certs.CA, dir, node string, role certs.Role) *certs.Keeper {
	t.Helper()
	key, csr, err := certs.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(csr, certs.Identity{NodeID: node, ClusterID: Cluster, Role: role}, 0)
	if err != nil {
		t.Fatal(err)
	}
	k, err := certs.Create(dir, key, cert, ca.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	return k
}
