package label

import (
	"fmt"
	"strconv"
	"strings"
)

// The protocols that the label Protocol can declare.
const (
	ProtocolHTTP = "http"
	ProtocolGRPC = "grpc"
)

const protocolKey = "mesh.protocol"

// maxProtocols limits the declared ports of a service, because each caller gets an entry for each.
const maxProtocols = 16

// Protocols parses a value of the label Protocol, and returns the protocol of each port.
func Protocols(value string) (map[uint16]string, error) {
	if value == "" {
		return nil, nil
	}
	out := map[uint16]string{}
	for item := range strings.SplitSeq(value, ",") {
		number, name, _ := strings.Cut(strings.ToLower(strings.TrimSpace(item)), "/")
		port, err := strconv.ParseUint(number, 10, 16)
		switch {
		case err != nil || port == 0 || name != ProtocolHTTP && name != ProtocolGRPC:
			return nil, fmt.Errorf("label %s: %.40q is not a port with a protocol: write 8080/http or 50051/grpc, and leave out ports with TLS", protocolKey, item)
		case out[uint16(port)] != "":
			return nil, fmt.Errorf("label %s: port %d is named twice", protocolKey, port)
		case len(out) == maxProtocols:
			return nil, fmt.Errorf("label %s: at most %d ports are allowed", protocolKey, maxProtocols)
		}
		out[uint16(port)] = name
	}
	return out, nil
}

func checkProtocols(_, value string) error {
	_, err := Protocols(value)
	return err
}
