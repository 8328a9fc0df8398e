# shellcheck shell=bash
all_found() { [ "$(meshctl service logs robots_arm | tee /dev/stderr | grep -c 'new$')" -ge 6 ]; }

follow enable-multicast
await enable-multicast-2
follow in-a-stack
check "each task finds the two others" within all_found
follow in-a-stack-2
follow network-policy
await enable-multicast-2
follow find-out-why-nothing-arrives
fails find-out-why-nothing-arrives-2
