package dashboard

import (
	"net"
	"net/http"
	"strings"
)

// The token of a session has two halves. One is in a cookie, which scripts cannot read. But browsers send cookies to all ports of a host,
// such as those of services. So the page keeps the other half, the key, in its local storage, which belongs to one port.
const (
	keyHeader = "X-Meshd-Key"
	// shellProtocol is the first subprotocol of a WebSocket. The second is the key, since a page cannot set other headers there.
	shellProtocol = "meshd-shell"
)

// token returns the token of the request's session.
func (s *Server) token(r *http.Request) string {
	key := r.Header.Get(keyHeader)
	if rest, found := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), shellProtocol+","); found {
		key = strings.TrimSpace(rest)
	}
	return s.cookie(r, "") + key
}

// beginSession starts a session and sets its cookie. It returns the key.
func (s *Server) beginSession(w http.ResponseWriter, r *http.Request, u User) (key string) {
	token := s.sessions.start(u)
	s.setCookie(w, r, "", token[:len(token)/2])
	return token[len(token)/2:]
}

// cookieName returns the name of the session cookie. The name includes the port, because browsers send cookies to all ports of a
// host and other dashboards may listen there. With the "__Host-" prefix, browsers accept the cookie only from this host over TLS.
func (s *Server) cookieName(r *http.Request) (name string, secure bool) {
	_, port, _ := net.SplitHostPort(r.Host)
	name = "meshd-dashboard" + port
	if r.TLS != nil || s.External != nil {
		return "__Host-" + name, true
	}
	return name, false
}

func (s *Server) cookie(r *http.Request, suffix string) string {
	name, _ := s.cookieName(r)
	c, err := r.Cookie(name + suffix)
	if err != nil {
		return ""
	}
	return c.Value
}

// setCookie gives the browser a token. The name of the session's cookie has no suffix. An empty token removes the cookie.
func (s *Server) setCookie(w http.ResponseWriter, r *http.Request, suffix, token string) {
	name, secure := s.cookieName(r)
	c := &http.Cookie{Name: name + suffix, Value: token, Path: "/", Secure: secure, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	if token == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}
