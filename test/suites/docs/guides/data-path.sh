# shellcheck shell=bash
await with-ebpf-or-without
