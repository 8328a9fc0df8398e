package wire

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/meshd/meshd/meshd/api/fault"
)

// StatusClientClosed is the engine's status for a request that has failed because its client has closed the connection.
const StatusClientClosed = 499

// ReplyError writes an error in Docker's format.
func ReplyError(w http.ResponseWriter, err error) {
	f := fault.Of(err)
	Reply(w, f.Status, map[string]string{"message": f.Text})
}

// Reply writes v as JSON.
func Reply(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // fails only if the client has disconnected
}

// ReplyList writes a JSON array. It encodes one object at a time, because a whole list, such as
// all configs with their data, may need more memory than a manager has.
func ReplyList[T any](w http.ResponseWriter, all []T) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	var element bytes.Buffer
	enc := json.NewEncoder(&element)
	enc.SetEscapeHTML(false)
	separator := "["
	for _, v := range all {
		element.Reset()
		element.WriteString(separator)
		if enc.Encode(v) != nil { // does not happen with the API's types
			return
		}
		if _, err := w.Write(bytes.TrimSuffix(element.Bytes(), []byte("\n"))); err != nil {
			return // the client has disconnected
		}
		separator = ","
	}
	if len(all) == 0 {
		_, _ = io.WriteString(w, separator)
	}
	_, _ = io.WriteString(w, "]\n")
}

// ReplyOK writes status 200 without a body, as Docker does after most changes.
func ReplyOK(w http.ResponseWriter) error {
	w.WriteHeader(http.StatusOK)
	return nil
}
