package cluster_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestLevel(t *testing.T) {
	r := apitest.New(t)
	upgrade := func(id string) {
		r.Change(func(tx *store.Tx) error {
			next := *tx.Node(id)
			next.Description = store.WithVersion(next.Description, "1.2.3")
			tx.Update(&next)
			return nil
		})
	}
	promote := func() apitest.Response {
		n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2", nil))
		return r.Do("POST", fmt.Sprint("/nodes/node2/update?version=", n.Version.Index), `{"Role":"manager","Availability":"active"}`)
	}
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":1,"Supported":4,"Obstacle":"upgrade meshd on node1"}`)
	upgrade("node1id")
	r.Do("GET", "/nodes/node1", nil).Want(200, `"mesh.version":"1.2.3"`)
	r.Change(func(tx *store.Tx) error { tx.RaiseLevel(nil); return nil })
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":2,"Supported":4}`)
	promote().Want(400, "node node2 cannot become a manager")
	upgrade("node2id")
	promote().Want(200, "")
}

// Below level 4, an earlier version could still become a manager, and then not issue certificates.
func TestRSARootWaitsForItsLevel(t *testing.T) {
	old, _ := certs.NewCA()
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	root := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().AddDate(9, 0, 0)}
	root.Subject.CommonName = "rsa"
	cert, _ := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	r := apitest.New(t)
	rotate := func() apitest.Response {
		s := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil))
		s.Spec.CAConfig.SigningCACert = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))
		s.Spec.CAConfig.SigningCAKey = string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
		return r.Do("POST", fmt.Sprint("/swarm/update?version=", s.Version.Index), s.Spec)
	}
	r.Change(func(tx *store.Tx) error {
		c := *tx.Cluster()
		c.RootCert, c.RootKey = old.CertPEM(), old.KeyPEM()
		tx.Update(&c)
		for _, n := range tx.Nodes() {
			next := *n
			next.Description = store.WithVersion(n.Description, "1.2.3")
			next.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(feature.RSARoot)}
			tx.Update(&next)
		}
		return nil
	})
	for range store.LevelDevices - store.LevelFirst {
		rotate().Want(400, "needs cluster level 4")
		r.Change(func(tx *store.Tx) error { tx.RaiseLevel(nil); return nil })
	}
	rotate().Want(200, "")
}
