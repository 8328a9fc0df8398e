// Package monitoring tests the files of deploy/monitoring with Prometheus' own tools and with Grafana's schema. test/suites/e2e runs them
// in a lab.
package monitoring
