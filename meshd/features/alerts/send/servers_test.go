package send

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func freeAddr(t *testing.T) string {
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

// start runs a program below build until the test ends, and waits until it listens.
func start(t *testing.T, addrs []string, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), need.Tool(t, program), args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	for _, addr := range addrs {
		eventually.Within(time.Minute).True(t, program+" listens", func() bool {
			conn, err := net.Dial("tcp", addr)
			return err == nil && conn.Close() == nil
		})
	}
}

func fetch(t *testing.T, url string, into any) {
	t.Helper()
	eventually.Within(time.Minute).NoError(t, "the server has the message", func() error {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return json.NewDecoder(resp.Body).Decode(into)
	})
}

// trustedCertificate returns a certificate for 127.0.0.1, and a file with it and its key. It is always the same, as Go reads the roots only once.
func trustedCertificate(t *testing.T) (tls.Certificate, string) {
	s := httptest.NewTLSServer(nil)
	s.Close()
	cert, file := s.TLS.Certificates[0], filepath.Join(t.TempDir(), "cert.pem")
	key, _ := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})
	os.WriteFile(file, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600)
	t.Setenv("SSL_CERT_FILE", file)
	return cert, file
}

func TestNtfy(t *testing.T) {
	addr := freeAddr(t)
	start(t, []string{addr}, "ntfy/usr/bin/ntfy", "serve", "--config", os.DevNull, "--listen-http", addr)
	if err := parse(t, "ntfy+http://"+addr+"/ops?markdown=yes").Send(t.Context(), crashes(100)); err != nil {
		t.Fatal(err)
	}
	var got map[string]any
	fetch(t, "http://"+addr+"/ops/json?poll=1", &got)
	if got["message"] != crashes(100).text(maxText) || got["title"] != "meshd prüd  X:" || got["priority"] != 4.0 || got["content_type"] != nil {
		t.Errorf("want the plain text with a title and a high priority, got %v", got)
	}
	wantError(t, parse(t, "ntfy+http://"+addr+"/open/sesame").Send(t.Context(), crashes(1)), "page not found")
}

var withMailpit = flag.Bool("mailpit", false, "send mail to the Mailpit in build/mailpit")

func TestMailpit(t *testing.T) {
	if !*withMailpit {
		t.Skip("make test-long STEP=messages runs this test")
	}
	_, cert := trustedCertificate(t)
	t.Setenv("MP_SMTP_AUTH", "me@example.com:open/sesame")
	for scheme, flag := range map[string]string{"smtp": "--smtp-require-starttls", "smtps": "--smtp-require-tls"} {
		addr, web := freeAddr(t), freeAddr(t)
		start(t, []string{addr, web}, "mailpit/bin/mailpit", flag, "--smtp", addr, "--listen", web, "--database", t.TempDir()+"/db", "--disable-version-check",
			"--smtp-disable-rdns", "--smtp-tls-cert", cert, "--smtp-tls-key", cert, "--smtp-allowed-recipients", "@example.com$")
		url := scheme + "://me@example.com:open%2Fsesame@" + addr + "?to=a+ops@example.com,b@example.com"
		wantError(t, parse(t, strings.Replace(url, "open", "shut", 1)).Send(t.Context(), crashes(1)), "AUTH failed")
		wantError(t, parse(t, strings.Replace(url, "127.0.0.1", "localhost", 1)).Send(t.Context(), crashes(1)), "certificate")
		wantError(t, parse(t, url+",c@example.org").Send(t.Context(), crashes(1)), "RCPT TO")
		if err := parse(t, url).Send(t.Context(), crashes(2)); err != nil {
			t.Fatal(err)
		}
		var got struct {
			Subject, Text, HTML string
			To, Bcc             []mail.Address
		}
		fetch(t, "http://"+web+"/api/v1/message/latest", &got)
		if strings.TrimSpace(strings.ReplaceAll(got.Text, "\r", "")) != crashes(2).text(maxMailText) || got.HTML != "" ||
			!strings.Contains(got.Subject, "Error: web crashes") || len(got.To) != 2 || got.To[0].Address != "a+ops@example.com" || len(got.Bcc) > 0 {
			t.Errorf("want the plain text for two recipients, got %+v", got)
		}
	}
}

// TestMailDialogues covers servers that behave differently from Mailpit. Each script alternates between their responses and the expected commands.
func TestMailDialogues(t *testing.T) {
	const delivery = "|MAIL FROM:<a@b>|250 ok|RCPT TO:<c@d>|250 ok|DATA|354 go on|.|"
	cert, _ := trustedCertificate(t)
	for _, c := range []struct{ prefix, query, script, want string }{
		{"smtp://me:sesame@", "", "250 AUTH PLAIN LOGIN", "does not support STARTTLS"},
		{"smtps://me:sesame@", "", "250 AUTH LOGIN|AUTH LOGIN|334 VXNlcm5hbWU6|bWU=|334 UGFzc3dvcmQ6|c2VzYW1l|235 ok" + delivery + "554 spam", "spam"},
		{"smtp://", "&tls=off", "250 STARTTLS" + delivery + "250 queued|QUIT", ""},
	} {
		l, result := listen(t), make(chan error, 1)
		target := parse(t, c.prefix+l.Addr().String()+"?from=a@b&to=c@d"+c.query)
		if startsWithTLS(target.url) {
			l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}})
		}
		go func() { result <- target.Send(t.Context(), crashes(1)) }()
		conn, _ := l.Accept()
		server := textproto.NewConn(conn)
		for i, step := range strings.Split("220 ready|EHLO b|250-hello\r\n"+c.script, "|") {
			if i%2 == 0 {
				server.PrintfLine("%s", step)
			} else if step == "." {
				if text, _ := server.ReadDotBytes(); strings.Contains(string(text), "\nX:") || !strings.Contains(string(text), "\nFrom meshd") {
					t.Errorf("want the whole mail without a foreign header, got %s", text)
				}
			} else if got, _ := server.ReadLine(); got != step {
				t.Errorf("got %q, want %q", got, step)
			}
		}
		server.Close()
		if err := <-result; c.want != "" {
			wantError(t, err, c.want)
		} else if err != nil {
			t.Error(err)
		}
	}
}
