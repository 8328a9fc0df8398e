// Package dashboard tests the dashboard as its users see it: in Chromium, with a cluster in a lab. With MESHD_PICTURES=1 the tests also take the pictures of
// the documentation.
package dashboard
