package main

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
)

// printLines prints a log like that of a web server, which is the same in each run.
func printLines(ctx context.Context, args []string) error {
	n, err := strconv.Atoi(strings.Join(args, " "))
	if err != nil {
		return err
	}
	out, rng, text := bufio.NewWriter(os.Stdout), rand.New(rand.NewPCG(1, 1)), strings.Repeat("text ", 29)
	for i := range n {
		fmt.Fprintf(out, "level=info line=%d user=%08x path=/items/%06d %s\n", i+1, rng.Uint32(), rng.IntN(1e6), text)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return sleep(ctx, nil)
}
