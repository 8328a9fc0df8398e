package web

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
)

// files returns a file of Traefik 1, and one of later versions.
func files(t testing.TB) (first, later string) {
	text, _ := certificatestest.Certificate(t, "shop.example.com")
	at, encode := bytes.Index(text, []byte("-----BEGIN PRIVATE")), base64.StdEncoding.EncodeToString
	first = fmt.Sprintf(`{"Account": {}, "Certificates": [{"domain": {"main": "shop.example.com"}, "certificate": %q, "key": %q}]}`, encode(text[:at]), encode(text[at:]))
	return first, `{"unused": {"Account": null, "Certificates": null}, "le": ` + first + `}`
}

func TestParse(t *testing.T) {
	first, later := files(t)
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(later)
	for _, file := range []string{first, later, "\ufeff" + later, wide, strings.Replace(later, `"le"`, `"certificates"`, 1)} {
		if all, err := parseACMEJSON([]byte(file)); err != nil || len(all) != 1 {
			t.Errorf("%.40q: %d certificates, %v", file, len(all), err)
		}
	}
	for _, c := range [][2]string{
		{"", "no certificates"},
		{"[]", "unexpected array"},
		{later[:200], "not an acme.json"},
		{strings.Replace(later, `"key"`, `"other"`, 1), `"shop.example.com" is damaged`},
	} {
		if _, err := parseACMEJSON([]byte(c[0])); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.40q: %v, want %s", c[0], err, c[1])
		}
	}
}

func FuzzParse(f *testing.F) {
	first, later := files(f)
	f.Add([]byte(first))
	f.Add([]byte(later))
	f.Fuzz(func(t *testing.T, file []byte) {
		all, _ := parseACMEJSON(file)
		for _, text := range all {
			if _, err := tls.X509KeyPair([]byte(text), []byte(text)); err != nil {
				t.Error("the proxy would refuse a certificate:", err)
			}
		}
	})
}
