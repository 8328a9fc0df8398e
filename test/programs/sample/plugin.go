package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
)

// plugin serves the engine's protocols for volume and log plugins until ctx ends.
func plugin(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: sample plugin SOCKET DIR")
	}
	l, err := net.Listen("unix", args[0])
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	err = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reply, err := pluginCall(r, args[1])
		if err != nil {
			reply = map[string]any{"Err": err.Error()}
		}
		_ = json.NewEncoder(w).Encode(reply) // fails only if the engine has disconnected
	}))
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func pluginCall(r *http.Request, root string) (map[string]any, error) {
	var req struct{ Name, File string }
	_ = json.NewDecoder(r.Body).Decode(&req) // some calls have no body
	dir := filepath.Join(root, req.Name)
	switch r.URL.Path {
	case "/Plugin.Activate":
		return map[string]any{"Implements": []string{"VolumeDriver", "LogDriver"}}, nil
	case "/VolumeDriver.Create":
		return nil, os.MkdirAll(dir, 0o755)
	case "/VolumeDriver.Unmount":
		return nil, os.RemoveAll(dir + ".attached")
	case "/VolumeDriver.Mount":
		if err := os.Mkdir(dir+".attached", 0o755); err != nil && req.Name == "disk" { // like a cloud's, it has one user at a time
			return nil, err
		}
		fallthrough
	case "/VolumeDriver.Get", "/VolumeDriver.Path":
		_, err := os.Stat(dir)
		return map[string]any{"Mountpoint": dir, "Volume": map[string]string{"Name": req.Name}}, err
	case "/LogDriver.StartLogging":
		fifo, err := os.Open(req.File)
		if err != nil {
			return nil, err
		}
		go func() {
			defer fifo.Close()
			_, _ = io.Copy(io.Discard, fifo) // until the container ends
		}()
	}
	return nil, nil
}
