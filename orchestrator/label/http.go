package label

import (
	"maps"
	"strconv"
	"strings"
)

// Translated begins the labels of routes that managers translate from labels for Traefik.
const Translated = HTTP + ".traefik-"

// WithoutTranslated returns a copy of the labels of a service without its translated routes.
func WithoutTranslated(labels map[string]string) map[string]string {
	own := maps.Clone(labels)
	maps.DeleteFunc(own, func(l, _ string) bool { return strings.HasPrefix(l, Translated) })
	return own
}

// AsksHTTP reports whether labels of a service ask that all nodes serve it by HTTP and host name.
func AsksHTTP(labels map[string]string) bool {
	for l := range labels {
		if strings.HasPrefix(l, HTTP+".") {
			return true
		}
	}
	return false
}

// HTTPPorts returns the ports that such labels name. The HTTP entry checks the labels.
func HTTPPorts(labels map[string]string) []uint16 {
	var out []uint16
	for l, v := range labels {
		if strings.HasPrefix(l, HTTP+".") && strings.HasSuffix(l, ".port") {
			if p, err := strconv.ParseUint(v, 10, 16); err == nil && p > 0 {
				out = append(out, uint16(p))
			}
		}
	}
	return out
}

// IsRouteSetting reports whether this version knows a setting of routes, such as "host" or "header.X-Frame-Options".
func IsRouteSetting(setting string) bool {
	kind, _, _ := strings.Cut(setting, ".")
	return routeSettings[setting] || HTTP+"."+kind == HTTPHeader || HTTP+"."+kind == HTTPRequestHeader
}

// IsUnknownSetting reports whether a label belongs to a route, and this version does not know its setting.
func IsUnknownSetting(l string) bool {
	rest, ok := strings.CutPrefix(l, HTTP+".")
	_, ofNamedRoute, _ := strings.Cut(rest, ".")
	return ok && !IsRouteSetting(rest) && !IsRouteSetting(ofNamedRoute)
}

// WithoutUnknownSettings returns a copy of the labels of a service without unknown settings. Only old services can have them.
func WithoutUnknownSettings(labels map[string]string) map[string]string {
	known := maps.Clone(labels)
	maps.DeleteFunc(known, func(l, _ string) bool { return IsUnknownSetting(l) })
	return known
}
