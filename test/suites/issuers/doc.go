// Package issuers logs in with bin/meshctl and its dashboard at imitations of the issuers that docs/access.md lists. npm's oidc-provider
// does the work of OpenID Connect for all of them, and testdata/issuers.mjs adds what each one does differently.
package issuers
