// Command interop is real gRPC software for end-to-end tests: the server and the cases of grpc-go's interoperability tests. It is not a
// part of the sample, because every lab would have to load it.
//
//	interop serve        gRPC on :50051, and HTTP on :8080
//	interop cases HOST   run the cases; status 1 if one fails
//	interop call HOST    call both ports without a pause, on one connection each; GET :8080 reports on the next calls
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

const (
	grpcPort, httpPort = ":50051", ":8080"
	// workTime is the duration of a call. Callers make no pause, so each change of the cluster meets calls in flight.
	workTime = 10 * time.Millisecond
	timeout  = 30 * time.Second
)

func main() {
	err := errors.New("usage: interop serve | cases HOST | call HOST")
	switch args := os.Args[1:]; {
	case len(args) == 1 && args[0] == "serve":
		err = serve()
	case len(args) == 2 && args[0] == "cases":
		err = cases(args[1])
	case len(args) == 2 && args[0] == "call":
		err = call(args[1])
	}
	if err != nil {
		log.Fatal(err)
	}
}

// work returns this task's host name, and the caller's address according to the socket and to X-Forwarded-For.
func work(remote string, forwarded []string) string {
	<-time.After(workTime)
	from, _, _ := net.SplitHostPort(remote)
	return os.Getenv("HOSTNAME") + " " + from + " " + strings.Join(forwarded, ",")
}

type server struct{ pb.TestServiceServer }

func (s server) UnaryCall(ctx context.Context, r *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	if from, ok := peer.FromContext(ctx); ok && r.FillServerId {
		return &pb.SimpleResponse{ServerId: work(from.Addr.String(), metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"))}, nil
	}
	return s.TestServiceServer.UnaryCall(ctx, r)
}

func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", grpcPort)
	if err != nil {
		return err
	}
	rpc := grpc.NewServer()
	pb.RegisterTestServiceServer(rpc, server{interop.NewTestServer()})
	web := &http.Server{Addr: httpPort, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, work(r.RemoteAddr, r.Header.Values("X-Forwarded-For")))
	})}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return rpc.Serve(listener) })
	group.Go(web.ListenAndServe)
	<-ctx.Done()
	group.Go(func() error { return web.Shutdown(context.Background()) })
	rpc.GracefulStop()
	if err := group.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func connect(host string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+host+grpcPort, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
}

// cases runs all cases that need neither credentials nor a special balancer. A failing one ends the process.
func cases(host string) error {
	conn, err := connect(host)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, run := range []func(context.Context, pb.TestServiceClient, ...grpc.CallOption){
		interop.DoEmptyUnaryCall, interop.DoLargeUnaryCall, interop.DoClientStreaming, interop.DoServerStreaming, interop.DoPingPong,
		interop.DoEmptyStream, interop.DoTimeoutOnSleepingServer, interop.DoCancelAfterBegin, interop.DoCancelAfterFirstResponse,
		interop.DoCustomMetadata, interop.DoStatusCodeAndMessage, interop.DoSpecialStatusMessage,
	} {
		run(ctx, pb.NewTestServiceClient(conn))
	}
	interop.DoUnimplementedService(ctx, pb.NewUnimplementedServiceClient(conn))
	interop.DoUnimplementedMethod(ctx, conn)
	return conn.Close()
}
