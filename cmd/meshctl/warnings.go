package main

import (
	"sync"

	"github.com/sirupsen/logrus" //nolint:depguard // compose-go warns through it

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// libraryWarnings formats what libraries log, such as the unset variables of a Compose file, like the other warnings.
type libraryWarnings struct{ printed sync.Map }

// Format implements logrus.Formatter. It drops repeated messages.
func (w *libraryWarnings) Format(e *logrus.Entry) ([]byte, error) {
	if e.Level != logrus.WarnLevel || len(e.Data) > 0 {
		return new(logrus.TextFormatter).Format(e)
	}
	if _, repeated := w.printed.LoadOrStore(e.Message, true); repeated {
		return nil, nil
	}
	return []byte("Warning: " + terminal.Printable(e.Message) + "\n"), nil
}
