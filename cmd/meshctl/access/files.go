package access

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli/flags"

	"github.com/meshd/meshd/meshd/report"
)

// obtain creates a key, calls issue with a request for it, and writes Docker's three files to a directory. Unless replace is set, none
// of them may exist. It calls issue only if it can write the files.
func obtain(dir string, replace bool, issue func(csr string) (report.Issued, error)) (out report.Issued, err error) {
	var created []string
	defer func() {
		for i := len(created) - 1; err != nil && i >= 0; i-- {
			os.Remove(created[i])
		}
	}()
	if _, err := os.Lstat(dir); err != nil {
		created = append(created, dir)
	}
	key, csr, err := newRequest()
	if err = cmp.Or(err, os.MkdirAll(dir, 0o700)); err != nil {
		return out, err
	}
	var files []*os.File
	names := []string{flags.DefaultCaFile, flags.DefaultCertFile, flags.DefaultKeyFile}
	for _, name := range names {
		if replace {
			name += "." + rand.Text()
		}
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return out, fmt.Errorf("%w; choose another directory", err)
		}
		defer f.Close()
		files, created = append(files, f), append(created, f.Name())
	}
	if out, err = issue(csr); err != nil {
		return out, err
	}
	for i, text := range []string{out.CA, out.Certificate, key} {
		_, err = files[i].WriteString(text)
		if err = cmp.Or(err, files[i].Close()); err == nil && replace {
			err = os.Rename(files[i].Name(), filepath.Join(dir, names[i]))
		}
		if err != nil {
			return out, fmt.Errorf("credential %s was issued, but nobody can use it: %w", out.ID, err)
		}
	}
	return out, nil
}

func newRequest() (keyPEM, csrPEM string, _ error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	der, keyErr := x509.MarshalPKCS8PrivateKey(key)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("PRIVATE KEY", der), encode("CERTIFICATE REQUEST", csr), cmp.Or(keyErr, err)
}

func printUsage(w io.Writer, dir string, hosts []string) error {
	dir, err := filepath.Abs(dir)
	if err != nil || len(hosts) == 0 {
		return err
	}
	_, err = fmt.Fprintf(w, `Keep key.pem secret. To use the files with docker and meshctl, run:

  export DOCKER_HOST=%s DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=%s

After that, "meshctl context create NAME" saves them as a context.
`, quote(hosts[0]), quote(dir))
	return err
}

func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
