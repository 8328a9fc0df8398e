// Package wire reads requests of Docker's Engine API and writes responses. It handles versions, routes, bodies, query
// parameters, filters, and JSON objects of which meshd reads only some fields.
package wire
