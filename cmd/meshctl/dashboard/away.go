package dashboard

import (
	"io"
	"net/http"
)

// awayText is for users. The reason is in the log.
const awayText = "The dashboard cannot reach the cluster. Its manager may be restarting or switched off."

const awayPage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>meshd</title>
<h1>No connection</h1>
<p>` + awayText + ` This page tries again by itself.</p>
</html>
`

// serveAway responds in place of the page, which comes from the manager. The browser asks again every two seconds.
func serveAway(w http.ResponseWriter) {
	w.Header().Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'") // a sandbox would forbid the refresh
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Refresh", "2")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, awayPage) // fails only if the browser has disconnected
}
