# shellcheck shell=bash disable=SC2034,SC2154
. "$repo/test/suites/docs/requests.sh"
page=docs/routers.md

all_found() { [ "$(meshctl service logs --raw robots_arm | grep -c 'participant.*new$')" -ge 6 ]; }

await_all_found() {
	within all_found && return
	meshctl service logs --timestamps robots_arm | grep participant
	meshctl net check
	return 1
}

follow multicast
await multicast-2
cat >robots.yaml <<END
services:
  arm:
    image: registry.example.com/shop/discovery:1.0
    command: ddsperf pong
    hostname: "arm{{.Task.Slot}}"
    environment:
      CYCLONEDDS_URI: <General><Interfaces><NetworkInterface name="eth0"/></Interfaces></General>
    deploy:
      replicas: 3
networks:
  default:
    driver_opts:
      mesh.multicast: "true"
      encrypted: "true"
END
check "a stack has multicast on an encrypted network" meshctl stack deploy -c robots.yaml robots
check "each task finds the two others" await_all_found
check "a rule admits the queries" meshctl service update --quiet --label-add mesh.allow.from=desk:5353/udp printer
await multicast-2
meshctl service create --quiet --name lonely --constraint node.hostname==node1 registry.example.com/shop/discovery:1.0 >/dev/null
check "a trace names the missing option" fails_with 'created with --opt mesh.multicast=true' meshctl net trace lonely.1 224.0.0.251:5353/udp
