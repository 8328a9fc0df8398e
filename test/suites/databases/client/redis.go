package main

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// writeRedis sets a key on the master that a Sentinel names. It succeeds only if both replicas confirm the write, since a failover may lose any other write.
func writeRedis(key string) error {
	// The answer is an array of host and port: *2, $7, redis-1, $4, 6379.
	master, err := askRedis("sentinel:26379", "SENTINEL get-master-addr-by-name main", 5)
	if err != nil {
		return err
	}
	answer, err := askRedis(net.JoinHostPort(master[2], master[4]), "SET "+key+" 1\r\nWAIT 2 1000", 2)
	if err != nil {
		return err
	}
	if !slices.Equal(answer, []string{"+OK", ":2"}) {
		return fmt.Errorf("%s answered %q", master[2], answer)
	}
	return nil
}

// askRedis sends inline commands on a new connection and returns the given number of lines.
func askRedis(addr, commands string, lines int) ([]string, error) {
	conn, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(timeout))
	if _, err := fmt.Fprintf(conn, "%s\r\n", commands); err != nil {
		return nil, err
	}
	var answer []string
	for reader := bufio.NewReader(conn); len(answer) < lines; {
		line, err := reader.ReadString('\n')
		if err != nil {
			return nil, fmt.Errorf("%s answered %q: %w", addr, answer, err)
		}
		answer = append(answer, strings.TrimSpace(line))
	}
	return answer, nil
}
