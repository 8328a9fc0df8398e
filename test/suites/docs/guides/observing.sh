# shellcheck shell=bash disable=SC2154
. "$repo/test/suites/docs/requests.sh"

has_flow() { curl -fsS http://node1:8080/ && meshctl net flows --all --service shop_web | grep shop_web; }
is_refused() { meshctl service exec shop_web sh -c 'nc cache 6379 -e true 2>&1 | grep refused'; }

follow monitoring-dashboard-logs-and-metrics
await logs-and-events
serves logs-and-events-2
await search-the-logs
await cpu-and-memory-usage
await trace-packets-and-connections
check "a connection is listed" within has_flow
follow trace-packets-and-connections-2
await trace-packets-and-connections-3
meshctl service update --quiet --label-add mesh.allow.from=none shop_cache >/dev/null
check "the cache refuses a connection" is_refused
check "the refusal is listed" prints 'shop_web +shop_cache +6379/tcp +refused +no rule in mesh.allow.from' meshctl net flows --denied
check "a trace names the missing rule" fails_with 'add shop_web:6379 to mesh.allow.from of shop_cache' meshctl net trace shop_web.1 cache:6379
await the-paths-between-nodes
follow prometheus-metrics
# TestNetworkCanBeSeen runs this stack with a real Prometheus.
export {GRAFANA,PROMETHEUS}_IMAGE=registry.example.com/shop/web:1.0
follow prometheus-grafana-and-alerts
check "Grafana's task gets the password" within meshctl service exec monitoring_grafana grep Grafana /run/secrets/grafana-password
