// Package dashboard is the web server of `meshctl dashboard`. It authenticates browsers and proxies their requests to a manager's
// API:
//
//	/            the page, from /mesh/dashboard/ of the API (forward.go)
//	/session     login and logout (login.go, sessions.go, token.go, users.go, attempts.go, signon.go)
//	/api/...     the API, as the user, whose rights the manager checks (cluster.go)
//	/shell       a terminal in a task, over a WebSocket (shell.go)
//
// The API socket grants full access to all nodes, so each request must first pass the checks in guard.go. There are two modes:
//
//   - Without Config.Users, the dashboard serves only the user who started it. It listens on a loopback address and accepts only
//     processes of that user and of root (owner.go). A one-time link with a token starts the session.
//   - With Config.Users, it serves a team, with user names, passwords and roles. It uses TLS (certificate.go) or runs behind a
//     proxy that terminates TLS.
package dashboard
