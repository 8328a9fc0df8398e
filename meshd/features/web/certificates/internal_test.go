package certificates

import (
	"encoding/pem"
	"strings"
	"testing"

	"github.com/caddyserver/certmagic"
)

// Users print the root certificate to a terminal, and any node can modify the file, so PEM headers must be dropped.
func TestRootIsACertificateOnly(t *testing.T) {
	a := internalAuthority{&certmagic.FileStorage{Path: t.TempDir()}}
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("root"), Headers: map[string]string{"Title": "\x1b]0;text\a"}})
	if err := a.storage.Store(t.Context(), rootFile, root); err != nil {
		t.Fatal(err)
	}
	if got := a.rootPEM(t.Context()); !strings.HasPrefix(got, "-----BEGIN CERTIFICATE-----\ncm9vdA==\n") {
		t.Errorf("%q", got)
	}
}
