package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// ServerTLS returns the TLS configuration for servers of this node. It accepts clients
// without a certificate, so that they can join. A certificate must belong to the cluster.
// The handlers check the role.
func (k *Keeper) ServerTLS(protos ...string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             protos,
		ClientAuth:             tls.RequestClientCert,
		SessionTicketsDisabled: true, // a ticket would outlive a removed node's certificate
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &k.current.Load().cert, nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 {
				return nil
			}
			_, err := k.Verify(cs.PeerCertificates)
			return err
		},
	}
}

// ClientTLS returns the TLS configuration for connections of this node to managers. It does
// not check host names, because nodes are dialed by address. The server must be a manager
// of this cluster.
func (k *Keeper) ClientTLS(protos ...string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         protos,
		InsecureSkipVerify: true, // VerifyConnection verifies the certificate, except for the name
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			h := k.current.Load()
			if time.Now().After(h.leaf.NotAfter) || k.anonymous.Load() {
				return &tls.Certificate{}, nil // connect without a certificate, which is enough to ask for a renewal
			}
			return &h.cert, nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			id, err := k.Verify(cs.PeerCertificates)
			if err != nil {
				return err
			}
			if id.Role != RoleManager {
				return fmt.Errorf("certs: node %s is not a manager: %w", id.NodeID, ErrRole)
			}
			return nil
		},
	}
}

// NodeTLS returns the TLS configuration for connections of a manager to any node of this cluster.
func (k *Keeper) NodeTLS(protos ...string) *tls.Config {
	c := k.ClientTLS(protos...)
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		_, err := k.Verify(cs.PeerCertificates)
		return err
	}
	return c
}

// JoinTLS returns the TLS configuration for a machine that only has a join token. The
// server must present its chain with the root whose digest is in the token. This is checked
// during the handshake, so no data is sent to a server of another cluster.
func JoinTLS(t Token, protos ...string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         protos,
		InsecureSkipVerify: true, // VerifyConnection verifies the certificate by the digest
		VerifyConnection: func(cs tls.ConnectionState) error {
			return verifyDigest(cs.PeerCertificates, t.Digest)
		},
	}
}

func verifyDigest(chain []*x509.Certificate, digest string) error {
	if len(chain) < 2 {
		return errors.New("certs: the server does not present a cluster root; is it a swarm manager?")
	}
	for _, root := range chain[1:] {
		if digestDER(root.Raw) != digest {
			continue
		}
		id, err := verifyChain([]*x509.Certificate{root}, chain, time.Now())
		if err != nil {
			return err
		}
		if id.Role != RoleManager {
			return fmt.Errorf("certs: node %s is not a manager: %w", id.NodeID, ErrRole)
		}
		return nil
	}
	return fmt.Errorf("remote CA does not match fingerprint. The join token is from before a rotation of the CA, or the manager %w", ErrForeign)
}
