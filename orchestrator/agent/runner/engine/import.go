package engine

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/moby/moby/client"
)

// Import makes an image from a tar file. changes are instructions of a Dockerfile.
func (c *Client) Import(ctx context.Context, files io.Reader, name string, changes ...string) error {
	source := client.ImageImportSource{Source: files, SourceName: "-"}
	progress, err := c.API().ImageImport(ctx, source, name, client.ImageImportOptions{Changes: changes})
	if err != nil {
		return err
	}
	defer progress.Close()
	for dec := json.NewDecoder(progress); ; {
		var line struct{ Error string }
		switch err := dec.Decode(&line); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case line.Error != "":
			return errors.New(line.Error)
		}
	}
}
