package plan

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/meshd/meshd/dns"
)

// A new kind of record must not be lost, or written into a shared list, when two services have the same name.
func TestEveryKindOfRecordIsMerged(t *testing.T) {
	first := dns.Name{Addrs: append(make([]netip.Addr, 0, 2), addr("192.0.2.1")), Targets: append(make([]dns.Target, 0, 2), dns.Target{})}
	second := dns.Name{Addrs: []netip.Addr{addr("192.0.2.2")}, Targets: []dns.Target{{Port: 80}}}
	b := zoneBuilder{names: map[string]dns.Name{}}
	b.add("web", first)
	b.add("web", second)
	for field, merged := range reflect.ValueOf(b.names["web"]).Fields() {
		if merged.Kind() != reflect.Slice {
			continue
		}
		if merged.Len() != 2 {
			t.Errorf("got %d records in %s, want one of each service", merged.Len(), field.Name)
		} else if merged.Pointer() == reflect.ValueOf(first).FieldByIndex(field.Index).Pointer() {
			t.Errorf("%s has grown within a list that other names share", field.Name)
		}
	}
}
