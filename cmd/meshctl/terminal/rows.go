package terminal

import (
	"io"

	"github.com/docker/cli/cli/command/formatter"
)

// FormatUsage describes the formats of WriteRows.
const FormatUsage = `"table", "json", or a Go template for each row`

// WriteRows prints rows like Docker's own commands: as a table, JSON lines, or with a template.
func WriteRows(w io.Writer, format, table string, header formatter.SubHeaderContext, rows []formatter.SubContext) error {
	if !ExactFormat(format) {
		MakePrintable(&rows)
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

// NoHeader is embedded in rows. The formatter takes the column names from headerRow only.
type NoHeader struct{}

// FullHeader implements formatter.SubContext.
func (NoHeader) FullHeader() any { return nil }
