package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
)

// testExpiry serves a certificate from a secret that is about to expire. Its host has two routes.
func testExpiry(t *testing.T, c *cluster) {
	const host = "old.example.com"
	end := time.Now().Add(15 * time.Minute).UTC()
	cert, _ := certificatestest.CertificateUntil(t, end, host)
	c.mustDocker("node1", "secret", "create", "old", temporary(t, string(cert)))
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "old", "--replicas", "0", "--label", "mesh.http.host="+host,
		"--label", "mesh.http.certificate=old", "--label", "mesh.http.api.host="+host, "--label", "mesh.http.api.path=/api", image)
	c.eventually("the list has the date and a warning", func() error {
		if r := c.meshctl("node2", "http", "ls", "--format", "{{.Expires}} {{.Problem}}"); !strings.Contains(r.out, end.Format(time.DateOnly)+" the certificate for "+host+" expires on") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	expiry := c.metric("node2", `meshd_http_certificate_expiry_timestamp_seconds{host="`+host+`"}`)
	warning := c.metric("node2", `meshd_http_certificate_warning_timestamp_seconds{host="`+host+`"}`)
	if int64(expiry) != end.Unix() || warning == 0 || int64(warning) > time.Now().Unix() {
		t.Errorf("expiry at %.0f and warning from %.0f, want %d and a time in the past", expiry, warning, end.Unix())
	}
	c.mustDocker("node1", "service", "rm", "old")
}

// testBindingSecret checks that the swarm names only a usable secret for external account binding.
func testBindingSecret(t *testing.T, c *cluster) {
	const key = "c2VjcmV0IGtleQ"
	c.mustDocker("node1", "secret", "create", "bare", temporary(t, key))
	c.mustDocker("node1", "secret", "create", "eab", temporary(t, `{"key_id": "id", "hmac_key": "`+key+`"}`))
	update := func(secret string) result { return c.meshctl("node1", "swarm", "update", "--acme-eab="+secret) }
	c.refused(update(key), "must be the name of an existing secret")
	c.refused(update("bare"), "has to contain JSON")
	if r := update("eab"); r.code != 0 {
		t.Fatal(r)
	}
	c.refused(c.docker("node1", "secret", "rm", "eab"), "in use for external account binding")
	if r := update(""); r.code != 0 {
		t.Fatal(r)
	}
	c.mustDocker("node1", "secret", "rm", "eab", "bare")
}
