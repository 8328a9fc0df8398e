package certificates

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/test/support/eventually"
)

// A CA that requires external account binding issues a certificate with the right key only. No key gets into the log.
func TestExternalAccountBinding(t *testing.T) {
	t.Parallel()
	right, wrong := strings.Repeat("r1-_", 12), strings.Repeat("w2-_", 12)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	n := newNode(t.TempDir())
	close(n.orderLock)
	p, err := New(n, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		t.Fatal(err)
	}
	defer n.close()
	defer p.Stop()
	names := certificatestest.NewDNS(t)
	a := certificatestest.StartWith(t, names, 1, 1, map[string]any{
		"externalAccountBindingRequired": true, "externalAccountMACKeys": map[string]string{"customer": right},
	})
	zone := delegatedZone(t, names, "shop.example")
	set := func(secret, key string) {
		w := Want{ACME: a.ACME, Order: map[string]*DNS{"shop.example": zone}}
		if w.ACME.Binding = secret; key != "" {
			w.Binding = fmt.Appendf(nil, `{"key_id": "customer", "hmac_key": %q}`, key)
		}
		p.Set(w)
	}
	for _, c := range []struct{ secret, key, want string }{
		{"", "", "externalAccountRequired"},
		{"damaged", right + "!", "secret damaged has to contain an hmac_key"},
		{"wrong", wrong, "verification error"},
	} {
		set(c.secret, c.key)
		eventually.True(t, "the problem "+c.want, func() bool { return strings.Contains(problemOf(p, "shop.example"), c.want) })
		fmt.Fprintln(log, problemOf(p, "shop.example"))
	}
	logged := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text)
	}
	const registering = "registering account with ACME server"
	before := strings.Count(logged(), registering)
	set("right", "") // the name arrives before the secret
	eventually.True(t, "an order that waits for the secret", func() bool { return strings.Count(logged(), registering) > before })
	set("right", right)
	eventually.True(t, "the certificate", func() bool { return p.Ready("shop.example") })
	if text := logged(); strings.Contains(text, right) || strings.Contains(text, wrong) {
		t.Errorf("a key is in the log or in a problem:\n%s", text)
	}
}
