package dashboard

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOwnCertificate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new", "certificate.pem")
	_, first, err := OwnCertificate(file)
	if err != nil {
		t.Fatal(err)
	}
	encryption, second, err := OwnCertificate(file)
	if err != nil || first != second || len(first) != 32*3-1 {
		t.Errorf("fingerprint %s, then %s: %v", first, second, err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", info.Mode(), err)
	}
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users, c.TLS = team(t), encryption })
	b := newBrowser(t, address)
	res := b.send("POST", "/session", `{"user":"ann","password":"`+password+`"}`)
	res.Body.Close()
	if res.StatusCode != 200 || fingerprint(res.TLS.PeerCertificates[0]) != first || !b.cookie.Secure {
		t.Errorf("status %d, cookie %v", res.StatusCode, b.cookie)
	}
	if _, err := fileCertificate(file, file); err != nil {
		t.Error(err)
	}
	if _, err := fileCertificate(file, "/nonexistent"); err == nil {
		t.Error("a key that does not exist is accepted")
	}
}
