package databases

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const siteHost = "shop.example.com"

// pebbleFiles writes the files of an ACME server into a directory, and prints its URL.
const pebbleFiles = `own=$(ip -4 -o address show scope global | sed -E 's|.* inet ([0-9.]+)/.*|\1|;q')
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=acme -addext "subjectAltName=IP:$own" -keyout "$1/key" -out "$1/roots"
cat >"$1/config" <<END
{"pebble": {"listenAddress": "$own:14000", "certificate": "$1/roots", "privateKey": "$1/key", "keyAlgorithm": "ecdsa",
 "retryAfter": {"authz": 1, "order": 1}, "profiles": {"default": {"validityPeriod": 7776000}}}}
END
echo "https://$own:14000/dir"`

// outside runs a script on the lab's client machine, and returns its output.
func (b *blackout) outside(ctx context.Context, script string, args ...string) (string, error) {
	stdout, stderr, err := b.lab.Output(lab.Client, exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...))
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", script, err, stderr)
	}
	return strings.TrimSpace(stdout), nil
}

// orderCertificate starts a site with HTTPS. The ACME server ends afterwards, so the cluster cannot replace a lost certificate.
func (b *blackout) orderCertificate() {
	ctx, cancel := context.WithCancel(b.t.Context())
	var server sync.WaitGroup
	defer server.Wait()
	defer cancel()
	dir := b.t.TempDir()
	url, err := b.outside(ctx, pebbleFiles, dir)
	b.must(err)
	server.Go(func() {
		const serve = `exec env PEBBLE_VA_NOSLEEP=1 PEBBLE_VA_ALWAYS_VALID=1 "$1/build/acme/pebble" -config "$2/config"`
		if _, err := b.outside(ctx, serve, root, dir); ctx.Err() == nil {
			b.t.Error("the ACME server has ended:", err)
		}
	})
	b.require("the ACME server responds", func(ctx context.Context) error {
		_, err := b.outside(ctx, `curl -sS --noproxy '*' --cacert "$1/roots" "$2"`, dir, url)
		return err
	})
	b.meshctl("swarm", "update", "--acme", url, "--acme-roots", filepath.Join(dir, "roots"))
	b.operate("service", "create", "--detach", "--no-resolve-image", "--name", "site", "--label", "mesh.http.host="+siteHost, "meshd/sample")
	b.certificate = b.servedBy(b.nodes[nodes[0]])
}

// servedBy waits until a node has a certificate of the ACME server for the site, and returns its issuer and fingerprint.
func (b *blackout) servedBy(n node) (certificate string) {
	const show = `openssl s_client -connect "$1:443" -servername "$2" | openssl x509 -noout -issuer -fingerprint | grep -A1 Pebble`
	b.require(n.Name+" serves HTTPS", func(ctx context.Context) (err error) {
		certificate, err = b.outside(ctx, show, n.Address, siteHost)
		return err
	})
	return certificate
}
