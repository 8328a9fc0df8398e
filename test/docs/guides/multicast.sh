# shellcheck shell=bash
follow enable-multicast
await enable-multicast-2
follow in-a-stack
await in-a-stack-2
follow network-policy
await enable-multicast-2
follow find-out-why-nothing-arrives
fails find-out-why-nothing-arrives-2
