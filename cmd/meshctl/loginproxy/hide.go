package loginproxy

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/meshd/meshd/orchestrator/label/redact"
)

// hidePasswords filters a JSON response for a viewer. It finds fields by name at any depth, and so covers every copy of a spec.
func hidePasswords(res *http.Response) {
	if !strings.Contains(res.Header.Get("Content-Type"), "json") {
		return
	}
	body := res.Body
	r, w := io.Pipe()
	res.Body, res.ContentLength = r, -1
	res.Header.Del("Content-Length")
	go func() { // ends with the request, which closes r
		defer body.Close()
		out := bufio.NewWriter(w)
		w.CloseWithError(cmp.Or(copyHidden(out, bufio.NewReader(body)), out.Flush()))
	}()
}

// copyHidden decodes a list one element at a time, because all tasks of a cluster may not fit into memory. out keeps write errors.
func copyHidden(out *bufio.Writer, in *bufio.Reader) error {
	dec, enc := json.NewDecoder(in), json.NewEncoder(out)
	dec.UseNumber()
	next := func() error {
		var v any
		if err := dec.Decode(&v); err != nil {
			return err
		}
		return enc.Encode(hide("", "", v))
	}
	if first, _ := in.Peek(1); string(first) != "[" {
		return next()
	}
	_, err := dec.Token()
	_ = out.WriteByte('[')
	for separator := ""; err == nil && dec.More(); separator = "," {
		_, _ = out.WriteString(separator)
		err = next()
	}
	if _, end := dec.Token(); err != nil || end != nil {
		return io.ErrUnexpectedEOF
	}
	return out.WriteByte(']')
}

// hide returns v without passwords. v is the field key of the object in the field parent.
func hide(parent, key string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k := range v {
			v[k] = hide(key, k, v[k])
		}
	case []any:
		for i := range v {
			v[i] = hide(parent, key, v[i])
		}
	case string:
		switch {
		case parent == "Options", parent == "DriverOpts":
			return redact.Option(key, v)
		case parent == "Labels":
			return redact.Label(key, v)
		case key != "Env":
			return redact.Text(v)
		}
	}
	return v
}
