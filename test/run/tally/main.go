// Command tally keeps the outcome of each test of a run in a file, so that several calls of go test can be counted together.
//
//	go test -json ... | tally [-v] record FILE    prints progress and failures, and appends the outcomes to the file
//	tally left-out FILE...                        prints each package whose tests lacked something, with a pattern for -run
//	tally sum FILE...                             prints why tests were skipped or have failed, and the totals
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
)

func main() {
	verbose := flag.Bool("v", false, "print the output of all tests")
	flag.Parse()
	if err := run(flag.Args(), *verbose); err != nil {
		fmt.Fprintln(os.Stderr, "tally:", err)
		os.Exit(1)
	}
}

func run(args []string, verbose bool) error {
	if len(args) < 2 {
		return errors.New("usage: tally record|left-out|sum FILE")
	}
	if args[0] == "record" {
		file, err := os.OpenFile(args[1], os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(record(os.Stdin, os.Stdout, file, verbose), file.Close())
	}
	all, err := readOutcomes(args[1:])
	if err != nil {
		return err
	}
	switch args[0] {
	case "left-out":
		all.printLeftOut(os.Stdout)
	case "sum":
		all.printSum(os.Stdout)
	default:
		return fmt.Errorf("unknown command %q", args[0])
	}
	return nil
}
