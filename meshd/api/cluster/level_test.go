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
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestLevel(t *testing.T) {
	r := apitest.New(t)
	setCapability := func(id string, to store.Level) {
		r.Change(func(tx *store.Tx) error {
			next := *tx.Node(id)
			next.Description = store.WithVersion(next.Description, "0.8.0")
			next.Description.Engine.Labels[label.Capability] = fmt.Sprint(to)
			tx.Update(&next)
			return nil
		})
	}
	promote := func() apitest.Response {
		n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2", nil))
		return r.Do("POST", fmt.Sprint("/nodes/node2/update?version=", n.Version.Index), `{"Role":"manager","Availability":"active"}`)
	}
	setLevel := func(to store.Level) {
		r.Change(func(tx *store.Tx) error {
			next := *tx.Cluster()
			next.Level = to
			tx.Update(&next)
			return nil
		})
	}
	setLevel(store.Floor)
	setCapability("node1id", store.Floor)
	setCapability("node2id", store.Floor)
	r.Do("GET", "/nodes/node1", nil).Want(200, `"mesh.version":"0.8.0"`)
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":5,"Supported":6,"Obstacle":"upgrade meshd on node1"}`)
	setCapability("node1id", store.Capability)
	setLevel(store.Capability)
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":6,"Supported":6}`)
	promote().Want(400, "node node2 cannot become a manager")
	setCapability("node2id", store.Capability)
	promote().Want(200, "")
}

func TestRotationToRSARoot(t *testing.T) {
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
		return nil
	})
	rotate().Want(200, "")
}
