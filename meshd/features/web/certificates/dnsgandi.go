package certificates

import (
	"context"

	"github.com/libdns/gandi"
	"github.com/libdns/libdns"
)

// gandiDNS changes TXT records through Gandi's API. It implements certmagic.DNSProvider.
type gandiDNS struct{ gandi.Provider }

// DeleteRecords implements libdns.RecordDeleter. Gandi returns values in quotes. Among several values of a name, the module finds
// only a quoted one, and reports success for any other. It finds the last value only without quotes, and fails otherwise.
func (g *gandiDNS) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	for i, r := range records {
		quoted := r.RR()
		quoted.Data = `"` + quoted.Data + `"`
		if _, err := g.Provider.DeleteRecords(ctx, zone, []libdns.Record{quoted}); err == nil {
			continue
		}
		if _, err := g.Provider.DeleteRecords(ctx, zone, []libdns.Record{r}); err != nil {
			return records[:i], err
		}
	}
	return records, nil
}
