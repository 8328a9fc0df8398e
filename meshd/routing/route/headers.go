package route

import (
	"errors"
	"fmt"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// reservedHeaders are hop-by-hop headers or describe the body's encoding. The proxy sets them itself.
var reservedHeaders = []string{"Connection", "Content-Encoding", "Content-Length", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

// HeaderNames is a list of header names. A name that ends with * stands for all that begin with it.
type HeaderNames []string

// Has reports whether the list covers a header. It ignores case and treats _ and . as -, because CGI and PHP do not distinguish them.
func (names HeaderNames) Has(name string) bool {
	return slices.ContainsFunc(names, func(n string) bool {
		if prefix, ok := strings.CutSuffix(n, "*"); ok {
			return len(name) >= len(prefix) && SameHeader(name[:len(prefix)], prefix)
		}
		return SameHeader(name, n)
	})
}

var dashes = strings.NewReplacer("_", "-", ".", "-")

// SameHeader reports whether an application may take two header names for the same.
func SameHeader(a, b string) bool {
	return len(a) == len(b) && strings.EqualFold(dashes.Replace(a), dashes.Replace(b))
}

func (names *HeaderNames) set(v string) error {
	if len(v) > MaxHeaders {
		return fmt.Errorf("may have %d bytes", MaxHeaders)
	}
	for name := range strings.SplitSeq(v, ",") {
		if name = strings.TrimSpace(name); !httpguts.ValidHeaderFieldName(name) || strings.Contains(name[:len(name)-1], "*") {
			return fmt.Errorf("%q is no header name such as Server or X-Debug-*", name)
		}
		*names = append(*names, textproto.CanonicalMIMEHeaderKey(name))
	}
	for _, name := range append([]string{"Host"}, reservedHeaders...) {
		if names.Has(name) {
			return fmt.Errorf("header %s cannot be changed", name)
		}
	}
	return nil
}

// addHeader adds the header of the setting header.NAME or request-header.NAME.
func (r *Route) addHeader(s, v string) error {
	kind, name, _ := strings.Cut(s, ".")
	if name == "" {
		return fmt.Errorf("the header's name is missing, such as %s.X-Frame-Options", key("", kind))
	}
	name = textproto.CanonicalMIMEHeaderKey(name)
	if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(v) || kind != headerSetting && name == "Host" && !httpguts.ValidHostHeader(v) {
		return errors.New("is no valid header")
	}
	if slices.Contains(reservedHeaders, name) {
		return fmt.Errorf("header %s cannot be set", name)
	}
	if kind == headerSetting {
		r.Headers = append(r.Headers, Header{name, v})
	} else {
		r.RequestHeaders = append(r.RequestHeaders, Header{name, v})
	}
	return nil
}
