package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// benchQuiet opens connections to bench-serve, and prints their number. They send nothing until standard input ends. Then it prints
// how many of them get a response.
func benchQuiet(args []string) error {
	const firstPort, patience = 2000, 2 * time.Minute
	flags := flag.NewFlagSet("bench-quiet", flag.ContinueOnError)
	from := flags.String("from", "", "source address")
	count := flags.Int("n", 1, "number of connections")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() != 1 {
		return errors.New("usage: sample bench-quiet [-from ADDR] [-n N] HOST:PORT")
	}
	var open []net.Conn
	for i := range *count {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(*from), Port: firstPort + i}, KeepAlive: -1, Timeout: patience}
		conn, err := d.Dial("tcp", flags.Arg(0))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			break
		}
		defer conn.Close()
		open = append(open, conn)
	}
	fmt.Println(len(open))
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	served, deadline := 0, time.Now().Add(patience)
	for _, conn := range open {
		_, _ = conn.Write([]byte{benchConnect}) // the read fails too
	}
	for _, conn := range open {
		_ = conn.SetReadDeadline(deadline) // likewise
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			served++
		}
	}
	fmt.Println(served)
	return nil
}
