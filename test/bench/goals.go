package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// benchmarksPage has the figures that a run is compared to.
const benchmarksPage = "docs/benchmarks.md"

// worse is how much worse than published a ratio may be, as a factor.
const worse = 1.15

// goals returns the ratios to Docker Swarm that meshd aims at, by the beginning of a row's name.
func goals() map[string]float64 {
	return map[string]float64{
		created(one): 0.5, created(10): 0.6, created(many): 0.6,
		"rolling update": 0.2, containerReplaced: 0.6,
		"idle manager: daemons' memory,": 1, "idle worker: daemons' memory,": 1,
		"idle manager: daemons' CPU": 1, "idle worker: daemons' CPU": 1,
		"name of a service": 5,
	}
}

// goalOf returns the goal of a row as a text for the table, or "" if there is none.
func goalOf(row string) string {
	for name, goal := range goals() {
		if strings.HasPrefix(row, name) {
			return fmt.Sprint(goal)
		}
	}
	return ""
}

// moreIsBetter reports whether a row is a rate, and not a duration or resource usage.
func moreIsBetter(row string) bool { return strings.HasSuffix(row, "/s") }

// regressions returns an error for each ratio that is clearly worse than published.
func (t *table) regressions(published map[string]float64) error {
	var errs []error
	for _, row := range t.rows {
		now, err := strconv.ParseFloat(ratioOf(t.values[row][t.columns[1]], t.values[row][t.columns[0]]), 64)
		was, known := published[row]
		if err != nil || !known {
			continue
		}
		if moreIsBetter(row) && now*worse < was || !moreIsBetter(row) && now > was*worse {
			errs = append(errs, fmt.Errorf("%s: the ratio is %.2f, and %.2f in %s", row, now, was, benchmarksPage))
		}
	}
	return errors.Join(errs...)
}

// publishedRatios returns the ratios to Docker Swarm in the text of benchmarksPage for an engine's version, by row. The first table has all figures.
// Others replace some of them: for another engine, if the paragraph before the table names it, or for virtual machines.
func publishedRatios(page, engine string, virtual bool) map[string]float64 {
	_, section, _ := strings.Cut(page, "## Against Docker Swarm\n")
	section, _, _ = strings.Cut(section, "\n## ")
	version := regexp.MustCompile(`^\d+\.\d+`).FindString(engine)
	out := map[string]float64{}
	first, before := true, ""
	for paragraph := range strings.SplitSeq(section, "\n\n") {
		if !strings.HasPrefix(paragraph, "| ") {
			before = paragraph
			continue
		}
		ofVirtual := strings.Contains(before, "In the virtual machine")
		if virtual && ofVirtual || !virtual && !ofVirtual && (first || version != "" && strings.Contains(before, version)) {
			maps.Copy(out, ratiosIn(paragraph))
		}
		first = false
	}
	return out
}

// ratiosIn returns the fourth column of a table by the first.
func ratiosIn(table string) map[string]float64 {
	out := map[string]float64{}
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		if len(cells) < 5 {
			continue
		}
		if ratio, err := strconv.ParseFloat(strings.TrimSpace(cells[4]), 64); err == nil {
			out[strings.TrimSpace(cells[1])] = ratio
		}
	}
	return out
}

// regressions returns an error for each path with a goal whose ratio is clearly worse than in the text of benchmarksPage, in every round.
// Single rounds vary by more than that.
func (b *netBench) regressions(ways []way, results map[string][]float64, page string) error {
	var errs []error
	for _, w := range ways {
		if w.goal == 0 {
			continue
		}
		for i, was := range publishedShares(page, w.name) {
			unit := b.modes[i].unit
			if now := slices.Max(ratios(results[unit+w.name], results[unit+w.against[0]])); now*worse < was {
				errs = append(errs, fmt.Errorf("%s, %s: the best ratio is %.2f, and %.2f in %s", w.name, unit, now, was, benchmarksPage))
			}
		}
	}
	return errors.Join(errs...)
}

// publishedShares returns a path's ratios to the bare path in the text of benchmarksPage, one for each of netModes, or nil if there are none.
func publishedShares(page, way string) (shares []float64) {
	const cell = ` [^|]*\((\d\.\d+)\) \|`
	row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(way) + ` \|` + strings.Repeat(cell, len(netModes()))).FindStringSubmatch(page)
	for i := 1; i < len(row); i++ {
		share, _ := strconv.ParseFloat(row[i], 64) // the pattern matches only numbers
		shares = append(shares, share)
	}
	return shares
}
