package routing

import (
	"testing"
	"time"
)

func TestExpiryWarning(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	for life, warning := range map[time.Duration]time.Duration{6 * day: 36 * time.Hour, 90 * day: 45 * day / 2, 365 * day: 30 * day} {
		r := Route{Host: "shop.example", Validity: Validity{end.Add(-life), end}}
		for left, want := range map[time.Duration]string{
			life / 3:              "", // the renewal is due
			warning + time.Second: "",
			warning:               "the certificate for shop.example expires on 2030-05-01 at 12:00 UTC",
			-time.Second:          "the certificate for shop.example expired on 2030-05-01 at 12:00 UTC",
		} {
			if got := r.ExpiryWarning(end.Add(-left)); got != want {
				t.Errorf("%v of %v left: %q, want %q", left, life, got, want)
			}
		}
	}
	if got := (Route{Certificate: CertificateReady}).ExpiryWarning(end); got != "" {
		t.Errorf("without a date: %q, want no warning", got)
	}
}
