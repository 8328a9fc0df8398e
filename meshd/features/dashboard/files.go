package dashboard

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/dashboard/ui"
)

// contentPolicy restricts the page to resources from its own server and forbids framing. It prevents script injection through
// user-supplied names, labels and logs.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Files serves the files of the page.
type Files map[string]file

// file is a file of the page with its headers.
type file struct {
	contentType, tag string
	plain, zipped    []byte // zipped is nil if compression does not help
}

// PageFiles returns the embedded files of the dashboard's page.
func PageFiles() (Files, error) { return readFiles(ui.Files()) }

func readFiles(from fs.FS) (Files, error) {
	out := Files{}
	err := fs.WalkDir(from, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(from, name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(content)
		out[name] = file{
			contentType: cmp.Or(mime.TypeByExtension(path.Ext(name)), http.DetectContentType(content)),
			tag:         hex.EncodeToString(sum[:8]), plain: content, zipped: compress(content),
		}
		return nil
	})
	return out, err
}

// compress returns content compressed with gzip, or nil if that saves less than 10%.
func compress(content []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(content); err != nil || w.Close() != nil || out.Len() > len(content)*9/10 {
		return nil
	}
	return out.Bytes()
}

// Serve writes the file with the given name, or index.html if name is empty. It returns false if there is no such file.
func (f Files) Serve(w http.ResponseWriter, r *http.Request, name string) bool {
	it, ok := f[cmp.Or(name, "index.html")]
	if !ok {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // always revalidate with the ETag
	h.Set("Vary", "Accept-Encoding")
	h.Set("Content-Type", it.contentType)
	content, tag := it.plain, it.tag
	if it.zipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		content, tag = it.zipped, tag+"-gzip"
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	return true
}
