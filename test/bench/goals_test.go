package main

import (
	"os"
	"strings"
	"testing"
)

func TestPublishedRatios(t *testing.T) {
	page, err := os.ReadFile("../../" + benchmarksPage)
	if err != nil {
		t.Fatal(err)
	}
	newer, older := publishedRatios(string(page), "28.5.2", false), publishedRatios(string(page), "20.10.24+dfsg1", false)
	virtual := publishedRatios(string(page), "20.10.24+dfsg1", true)
	for _, row := range []string{created(one), created(10), created(many)} {
		if newer[row] == 0 || older[row] == 0 || newer[row] == older[row] {
			t.Errorf("%s: %v with the newer engine, %v with the older one; want two figures", row, newer[row], older[row])
		}
	}
	const requests = "port in mode host, requests/s" // only the first table has it
	if newer[requests] == 0 || older[requests] != newer[requests] {
		t.Errorf("%s: %v and %v, want the same figure", requests, newer[requests], older[requests])
	}
	if virtual[created(3)] == 0 || virtual[requests] != 0 {
		t.Errorf("virtual machines have %v", virtual)
	}
}

func TestRegressions(t *testing.T) {
	table := newTable("theirs", "ours")
	for row, ratio := range map[string]float64{"slower, s": 1.2, "as before, s": 1.1, "faster, s": 0.5, "fewer, requests/s": 0.8, "more, requests/s": 2, "new, s": 9} {
		table.add(row, "theirs", 1)
		table.add(row, "ours", ratio)
	}
	err := table.regressions(map[string]float64{"slower, s": 1, "as before, s": 1, "faster, s": 1, "fewer, requests/s": 1, "more, requests/s": 1})
	if err == nil || strings.Count(err.Error(), "\n") != 1 || !strings.Contains(err.Error(), "slower, s: the ratio is 1.20, and 1.00") || !strings.Contains(err.Error(), "fewer, requests/s") {
		t.Errorf("%v; want the two that are clearly worse", err)
	}
}

func TestNetworkRegressions(t *testing.T) {
	page, err := os.ReadFile("../../" + benchmarksPage)
	if err != nil {
		t.Fatal(err)
	}
	b := netBench{modes: netModes()}
	for _, name := range []string{acrossNodes, farPort} {
		shares := publishedShares(string(page), name)
		if len(shares) != len(b.modes) {
			t.Fatalf("%s: the page has the ratios %v", name, shares)
		}
		results := map[string][]float64{}
		for i, factor := range []float64{0.9, 0.8, 1.1} {
			results[b.modes[i].unit+name], results[b.modes[i].unit+"bare"] = []float64{shares[i] * factor}, []float64{1}
		}
		err := b.regressions([]way{{name: name, against: []string{"bare"}, goal: 1}}, results, string(page))
		if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), "round trips/s") {
			t.Errorf("%v; want only the round trips of %s", err, name)
		}
	}
}
