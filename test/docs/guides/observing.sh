# shellcheck shell=bash
has_flow() { curl -fsS http://node1:8080/ && meshctl net flows --all --service shop_web | grep shop_web; }
is_refused() { meshctl service exec shop_web sh -c 'nc cache 6379 -e true 2>&1 | grep refused'; }

follow logs-metrics-and-checks
await logs-and-events
serves logs-and-events-2
await packets
check "a connection is listed" within has_flow
follow packets-2
await packets-3
follow refused-connections
check "the cache refuses a connection" is_refused
follow refused-connections-2
fails refused-connections-3
follow metrics
# TestNetworkCanBeSeen runs this stack with a real Prometheus.
export {GRAFANA,PROMETHEUS}_IMAGE=registry.example.com/shop/web:1.0
follow prometheus-and-grafana
check "Grafana's task gets the password" within meshctl service exec monitoring_grafana grep Grafana /run/secrets/grafana-password
