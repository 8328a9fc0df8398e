package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
)

// connections is how many clients call at a time.
const connections = "50"

// wrk returns the number of completed HTTP/1.1 requests.
func wrk(ctx context.Context, seconds int, args ...string) (float64, error) {
	out, err := load(ctx, append([]string{"wrk", "-t", "1", "-c", connections, "-d", fmt.Sprint(seconds) + "s"}, args...)...)
	if bad := regexp.MustCompile(`Non-2xx.*|Socket errors.*`).Find(out); err == nil && bad != nil && !regexp.MustCompile(`connect 0, read \d+, write 0, timeout 0`).Match(bad) {
		return 0, fmt.Errorf("wrk: %s", bad)
	}
	return number(out, err, `(\d+) requests in`)
}

// post is like wrk, with a body of 200 bytes.
func post(ctx context.Context, seconds int, args ...string) (float64, error) {
	script, err := os.CreateTemp("", "bench-post-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(script.Name())
	_, err = script.WriteString(`wrk.method, wrk.body = "POST", string.rep("x", 200)`)
	if err := errors.Join(err, script.Close()); err != nil {
		return 0, err
	}
	return wrk(ctx, seconds, append([]string{"-s", script.Name()}, args...)...)
}

// h2load returns the number of completed HTTP/2 requests.
func h2load(ctx context.Context, seconds int, args ...string) (float64, error) {
	out, err := load(ctx, append([]string{"h2load", "-c", "10", "-m", "10", "-D", fmt.Sprint(seconds)}, args...)...)
	if bad := regexp.MustCompile(`[1-9]\d* (failed|[345]xx)`).Find(out); bad != nil {
		return 0, fmt.Errorf("h2load: %s", bad)
	}
	return number(out, err, `(\d+) succeeded`)
}

func load(ctx context.Context, args ...string) ([]byte, error) {
	return exec.CommandContext(ctx, "taskset", append([]string{"-c", loadCPU}, args...)...).CombinedOutput()
}

func number(out []byte, err error, pattern string) (float64, error) {
	m := regexp.MustCompile(pattern).FindSubmatch(out)
	if err != nil || m == nil {
		return 0, fmt.Errorf("%w\n%s", err, out)
	}
	n, err := strconv.ParseFloat(string(m[1]), 64)
	if err == nil && n == 0 {
		err = fmt.Errorf("no request succeeded:\n%s", out)
	}
	return n, err
}
