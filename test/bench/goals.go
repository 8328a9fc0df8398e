package main

import "strings"

// goals returns the ratios that meshd aims at, by the beginning of a row's name.
func goals() map[string]float64 {
	return map[string]float64{
		created(one): 0.5, created(10): 0.6, created(many): 0.6,
		"rolling update": 0.2, containerReplaced: 0.6,
		"idle manager: daemons' memory,": 1.2, "idle worker: daemons' memory,": 1.2,
		"idle manager: daemons' CPU": 0.8, "idle worker: daemons' CPU": 0.8,
		"name of a service": 8, deployed: 0.4,
		"copy of": 0.9, "backup after": 1, addressPause: 0.5,
		wakeRow: 1.3, "awake,": 1, promotionRow: 0.3, pgbenchRow: 0.97, tunnelRow: 0.9,
		rateRow: 0.95, "idle meshd,": 2, socketRow: 1.1,
	}
}

// goalOf returns the goal of a row, or zero if there is none.
func goalOf(row string) float64 {
	for name, goal := range goals() {
		if strings.HasPrefix(row, name) {
			return goal
		}
	}
	return 0
}
