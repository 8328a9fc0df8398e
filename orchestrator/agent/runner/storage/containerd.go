package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
)

// This file makes one call of containerd's API. Its client and gRPC's would add megabytes to the daemon of each node.

// snapshotOf is layerOf for containerd's image store, whose directories the engine does not tell.
func (st *Store) snapshotOf(ctx context.Context, c container.InspectResponse) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	info, err := st.Engine.API().Info(ctx, client.InfoOptions{})
	at := info.Info.Containerd
	if err != nil || at == nil || !visible(at.Address) {
		return "", engine.Classify(err)
	}
	const snapshotter, key, mounts, options = 1, 2, 1, 4 // the numbers of the fields in snapshots.proto and mount.proto
	request := protowire.AppendString(protowire.AppendTag(nil, snapshotter, protowire.BytesType), c.Driver)
	request = protowire.AppendString(protowire.AppendTag(request, key, protowire.BytesType), c.ID)
	reply, err := callContainerd(ctx, at.Address, at.Namespaces.Containers, "/containerd.services.snapshots.v1.Snapshots/Mounts", request)
	if err != nil {
		return "", errdefs.ErrUnavailable.WithMessage("cannot ask containerd for the files of a container: " + err.Error())
	}
	for _, m := range fields(reply, mounts) {
		for _, option := range fields(m, options) {
			if dir, found := strings.CutPrefix(string(option), "upperdir="); found {
				return dir, nil
			}
		}
	}
	return "", nil
}

// callContainerd returns the reply to a message, or nil if containerd does not have the object.
func callContainerd(ctx context.Context, socket, namespace, method string, message []byte) ([]byte, error) {
	const prefix, succeeded, notFound = 5, "0", "5"
	transport := &http.Transport{Protocols: &http.Protocols{}, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://containerd"+method, bytes.NewReader(body)) // the URL is valid
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}, "Containerd-Namespace": {namespace}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	reply, err := io.ReadAll(res.Body)
	switch status := res.Header.Get("Grpc-Status") + res.Trailer.Get("Grpc-Status"); {
	case err != nil || status == notFound:
		return nil, err
	case status != succeeded || len(reply) < prefix:
		return nil, fmt.Errorf("status %s: %s", status, res.Header.Get("Grpc-Message"))
	}
	return reply[prefix:], nil
}

// fields returns the values of a field that has texts or messages.
func fields(message []byte, number protowire.Number) (values [][]byte) {
	for len(message) > 0 {
		n, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			break
		}
		if n == number && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(n):])
			values = append(values, value)
		}
		message = message[length:]
	}
	return values
}
