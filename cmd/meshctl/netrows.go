package main

import (
	"io"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/meshd/observe"
)

// writeRows prints rows like Docker's own commands: as a table, JSON lines, or with a template.
func writeRows(w io.Writer, format, table string, header formatter.SubHeaderContext, rows []formatter.SubContext) error {
	if !exactFormat(format) {
		makePrintable(&rows)
	}
	if format == formatter.TableFormatKey {
		format = table
	}
	c := formatter.Context{Output: w, Format: formatter.Format(format)}
	return c.Write(&headerRow{formatter.HeaderContext{Header: header}}, func(print func(formatter.SubContext) error) error {
		for _, r := range rows {
			if err := print(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// headerRow contains the column names.
type headerRow struct{ formatter.HeaderContext }

// noHeader is embedded in rows. The formatter takes the column names from headerRow only.
type noHeader struct{}

func (noHeader) FullHeader() any { return nil }

// checkRow is a difference on a node.
type checkRow struct {
	noHeader
	Node string
	observe.Difference
}

// stepRow is a step of a trace.
type stepRow struct {
	noHeader
	observe.Step
}

// flowRow is a connection.
type flowRow struct {
	noHeader
	observe.Flow
}

// Idle returns how long the connection has been idle.
func (r *flowRow) Idle() string {
	return units.HumanDuration(time.Duration(r.IdleSeconds) * time.Second)
}
