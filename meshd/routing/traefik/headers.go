package traefik

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

// securityHeaders lists the options of the middleware headers that set a response header. Those with a value are booleans. Later
// rows override earlier ones.
var securityHeaders = []struct{ option, header, value string }{
	{"framedeny", "x-frame-options", "DENY"},
	{"customframeoptionsvalue", "x-frame-options", ""},
	{"contenttypenosniff", "x-content-type-options", "nosniff"},
	{"browserxssfilter", "x-xss-protection", "1; mode=block"},
	{"custombrowserxssvalue", "x-xss-protection", ""},
	{"contentsecuritypolicy", "content-security-policy", ""},
	{"contentsecuritypolicyreportonly", "content-security-policy-report-only", ""},
	{"referrerpolicy", "referrer-policy", ""},
	{"featurepolicy", "feature-policy", ""},
	{"permissionspolicy", "permissions-policy", ""},
}

// headers translates the middleware headers. An empty value removes a header.
func (r *router) headers(o options) error {
	r.toHTTPS = o.flag("sslredirect") || r.toHTTPS
	o.ignore("sslproxyheaders", "hostsproxyheaders", "forcestsheader")
	request, response := o.cut("customrequestheaders"), responseHeaders(o)
	for _, name := range sorted(request) {
		if !r.addHeader(label.HTTPRequestHeader, label.HTTPRemoveRequestHeaders, name, request[name]) {
			return fmt.Errorf("an earlier middleware gives the request header %q another value", name)
		}
	}
	for _, name := range sorted(response) { // the first middleware sees the response last, so its value stays
		r.addHeader(label.HTTPHeader, label.HTTPRemoveHeaders, name, response[name])
	}
	return nil
}

func responseHeaders(o options) options {
	out := o.cut("customresponseheaders")
	for _, h := range securityHeaders {
		if h.value == "" {
			h.value = o.take(h.option)
		} else if !o.flag(h.option) {
			continue
		}
		if h.value != "" {
			out[h.header] = h.value
		}
	}
	var directives string
	if o.flag("stsincludesubdomains") {
		directives += "; includeSubDomains"
	}
	if o.flag("stspreload") {
		directives += "; preload"
	}
	if seconds := o.number("stsseconds"); seconds != 0 {
		out["strict-transport-security"] = "max-age=" + strconv.Itoa(seconds) + directives
	}
	return out
}

// addHeader sets or removes a header with one of two labels. It returns false if the header already has another value.
func (r *router) addHeader(set, remove, name, v string) bool {
	if old, found := r.settings[set+"."+name]; found || slices.Contains(split(r.settings[remove], ","), name) {
		return old == v
	}
	if v == "" {
		r.add(remove, ",", name)
	}
	r.set(set+"."+name, v)
	return true
}

// changesHeaders reports whether the router changes request headers, other than the scheme, which the proxy knows itself.
func (r *router) changesHeaders() bool {
	return slices.ContainsFunc(sorted(r.settings), func(l string) bool {
		return l == label.HTTPRemoveRequestHeaders || strings.HasPrefix(l, label.HTTPRequestHeader) && !strings.HasSuffix(l, ".x-forwarded-proto")
	})
}
