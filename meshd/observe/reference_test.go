package observe_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/test/support/generated"
)

func TestReferenceIsCurrent(t *testing.T) {
	// A metric belongs to the first topic that has a prefix of its name.
	topics := []struct{ title, prefixes string }{
		{"Problems", "problem"},
		{"Services, tasks, CPU and memory", "service_task service_update task cluster_tasks cluster_pending"},
		{"Nodes and managers", "cluster_node nodes_ raft_ certificate_ build_ part_"},
		{"Backups and volumes", "backup_ volume_"},
		{"Load balancing and floating IPs", "service_ backend_ connection_ address_"},
		{"Networks, DNS and policy", "network_ dns_ policy_ wireguard_ peers link_ dropped_ over_limit_ repairs_ map_"},
	}
	rows := declaredMetrics(reflect.ValueOf(observe.Collector()).Elem())
	for _, f := range (meshd.Machine{}).Features() {
		if f.Metrics != nil {
			rows = append(rows, declaredMetrics(reflect.ValueOf(f.Metrics))...)
		}
	}
	slices.Sort(rows)
	rows = slices.Compact(rows) // features may share a metric
	var page strings.Builder
	for _, topic := range topics {
		page.WriteString("\n## " + topic.title + "\n\n" + generated.MetricsHeader())
		for prefix := range strings.FieldsSeq(topic.prefixes) {
			rows = slices.DeleteFunc(rows, func(row string) bool {
				matches := strings.HasPrefix(row, "| `meshd_"+prefix)
				if matches {
					page.WriteString(row)
				}
				return matches
			})
		}
	}
	if len(rows) > 0 {
		t.Errorf("these metrics need a topic: %q", rows)
	}
	generated.Section(t, "../../docs/metrics.md", "meshd/observe", page.String())
}

// declaredMetrics returns a table row for each metric in a struct, and in the structs that it contains.
func declaredMetrics(v reflect.Value) (rows []string) {
	if v.Type() == reflect.TypeFor[*metric.Desc]() {
		m := (*metric.Desc)(v.UnsafePointer()) // Interface refuses unexported fields
		kind := "histogram"
		if m.Kind != prometheus.UntypedValue {
			kind = strings.ToLower(m.Kind.ToDTO().String())
		}
		return []string{generated.MetricRow(m.Name, kind, m.Labels, m.Help)}
	}
	if v.Kind() == reflect.Struct {
		for _, field := range v.Fields() {
			rows = append(rows, declaredMetrics(field)...)
		}
	}
	return rows
}
